import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import org.apache.helix.ConfigAccessor;
import org.apache.helix.HelixAdmin;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.constants.InstanceConstants.InstanceOperation;
import org.apache.helix.controller.rebalancer.strategy.CrushEdRebalanceStrategy;
import org.apache.helix.controller.rebalancer.waged.WagedRebalancer;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.ClusterConfig;
import org.apache.helix.model.ExternalView;
import org.apache.helix.model.IdealState;
import org.apache.helix.model.InstanceConfig;
import org.apache.helix.model.LeaderStandbySMD;
import org.apache.helix.model.ResourceConfig;
import org.apache.helix.spectator.RoutingTableProvider;
import org.apache.helix.spectator.RoutingTableSnapshot;

/** Helix participants, an administrator and a spectator with a routing table. Arguments: the command port, ZooKeeper. */
final class HelixFleet {
    static final String CLUSTER = "bench";
    private static final String DISK = "DISK";

    private final String zooKeeper;
    private final HelixAdmin admin;
    private final ConfigAccessor configs;
    /** What the spectator sees: the state of each replica, by partition. */
    private volatile Map<String, Map<String, String>> view = Map.of();
    private int topics;
    private int partitions;

    private HelixFleet(String zooKeeper) {
        this.zooKeeper = zooKeeper;
        admin = new ZKHelixAdmin.Builder().setZkAddress(zooKeeper).build();
        configs = new ConfigAccessor.Builder().setZkAddress(zooKeeper).build();
    }

    public static void main(String[] args) throws IOException {
        Commands.serve(args[0], new HelixFleet(args[1])::run);
    }

    private Object run(String name, int[] args) throws Exception {
        switch (name) {
            case "set-up-disks" -> setUp(withDisks(args[0], args[1]));
            case "join" -> Commands.each(args, this::join);
            case "drain" -> admin.setInstanceOperation(CLUSTER, "b" + args[0], InstanceOperation.EVACUATE);
            case "rebalance" -> admin.onDemandRebalance(CLUSTER);
            case "create-sized" -> createSized(args);
            case "copied" -> {
                return String.join(" ", Participant.COPIED);
            }
            case "placement" -> {
                return view.entrySet().stream().map(Object::toString).collect(Collectors.joining("\n"));
            }
            default -> throw new IllegalArgumentException("unknown command " + name);
        }
        return "done";
    }

    private static ClusterConfig withDisks(int capacity, int evenness) {
        var config = new ClusterConfig(CLUSTER);
        config.setInstanceCapacityKeys(List.of(DISK));
        config.setDefaultInstanceCapacityMap(Map.of(DISK, capacity));
        config.setDefaultPartitionWeightMap(Map.of(DISK, 1));
        config.setGlobalRebalancePreference(Map.of(ClusterConfig.GlobalRebalancePreferenceKey.EVENNESS, evenness,
            ClusterConfig.GlobalRebalancePreferenceKey.LESS_MOVEMENT, 1));
        return config;
    }

    private void setUp(ClusterConfig config) throws Exception {
        admin.addCluster(CLUSTER);
        admin.addStateModelDef(CLUSTER, LeaderStandbySMD.name, LeaderStandbySMD.build());
        configs.setClusterConfig(CLUSTER, config);
        HelixManager spectator = HelixManagerFactory.getZKHelixManager(CLUSTER, "client", InstanceType.SPECTATOR, zooKeeper);
        spectator.connect();
        new RoutingTableProvider(spectator).addRoutingTableChangeListener((table, context) -> observe(table), null);
    }

    private void observe(RoutingTableSnapshot table) {
        Map<String, Map<String, String>> states = new TreeMap<>();
        for (ExternalView resource : table.getExternalViews()) {
            states.putAll(resource.getRecord().getMapFields());
        }
        view = states;
    }

    private void join(int id) throws Exception {
        String name = "b" + id;
        if (!admin.getInstancesInCluster(CLUSTER).contains(name)) {
            var instance = new InstanceConfig(name);
            instance.setHostName(name);
            instance.setPort("1");
            admin.addInstance(CLUSTER, instance);
        }
        Participant.connect(name, zooKeeper);
    }

    private void addResource(String name, int count, int copies) {
        var state = new IdealState(name);
        state.setRebalanceMode(IdealState.RebalanceMode.FULL_AUTO);
        state.setRebalancerClassName(WagedRebalancer.class.getName());
        state.setRebalanceStrategy(CrushEdRebalanceStrategy.class.getName());
        state.setStateModelDefRef(LeaderStandbySMD.name);
        state.setNumPartitions(count);
        state.setReplicas(Integer.toString(copies));
        state.setMinActiveReplicas(copies - 1);
        for (int i = 0; i < count; i++) {
            state.setPreferenceList(name + "_" + i, List.of());
            state.getRecord().setMapField(name + "_" + i, Map.of());
        }
        admin.addResource(CLUSTER, name, state);
    }

    /** Creates a resource of three replicas for WAGED, with these partition sizes. */
    private void createSized(int[] sizes) throws Exception {
        String name = "t" + topics;
        Map<String, Map<String, Integer>> weights = new HashMap<>();
        weights.put(ResourceConfig.DEFAULT_PARTITION_KEY, Map.of(DISK, 1));
        for (int i = 0; i < sizes.length; i++) {
            weights.put(name + "_" + i, Map.of(DISK, sizes[i]));
        }
        var config = new ResourceConfig(name);
        config.setPartitionCapacityMap(weights);
        configs.setResourceConfig(CLUSTER, name, config);
        addResource(name, sizes.length, 3);
        topics++;
        partitions += sizes.length;
        Commands.await("the new partitions",
            () -> view.values().stream().filter(states -> states.containsValue("LEADER")).count() == partitions);
    }
}
