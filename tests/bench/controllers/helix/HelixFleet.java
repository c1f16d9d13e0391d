import java.io.IOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.helix.ConfigAccessor;
import org.apache.helix.HelixAdmin;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.constants.InstanceConstants.InstanceOperation;
import org.apache.helix.controller.rebalancer.DelayedAutoRebalancer;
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
    private static final long DELAY_MS = 3_600_000; // Like veena and Kafka, do not rebuild an absent broker's replicas.
    private static final int CREATORS = 16;

    /** What the spectator sees: the state of each replica by partition, and totals. */
    private record View(Map<String, Map<String, String>> partitions, Map<String, Integer> leaderships, int led,
        int replicas) {}

    private final String zooKeeper;
    private final HelixAdmin admin;
    private final ConfigAccessor configs;
    private final Map<Integer, HelixManager> participants = new ConcurrentHashMap<>();
    private volatile View view = new View(Map.of(), Map.of(), 0, 0);
    private int topics;
    private int partitions;
    private int replicas;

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
            case "set-up-racks" -> setUp(withRacks());
            case "set-up-disks" -> setUp(withDisks(args[0], args[1]));
            case "join" -> Commands.each(args, this::join);
            case "leave" -> Commands.spawn(() -> {
                participants.remove(args[0]).disconnect();
                return null;
            });
            // A read renews a session, so that all of them time out together when this process is then killed.
            case "renew" -> Commands.each(participants.keySet().stream().mapToInt(id -> id).toArray(),
                id -> participants.get(id).getHelixDataAccessor().getBaseDataAccessor().exists("/", 0));
            case "drain" -> admin.setInstanceOperation(CLUSTER, "b" + args[0], InstanceOperation.EVACUATE);
            case "rebalance" -> admin.onDemandRebalance(CLUSTER);
            case "create" -> create(args[0], args[1], args[2]);
            case "create-sized" -> createSized(args);
            case "delete" -> deleteAll();
            case "await-leaders" -> Commands.await("new leaders", () -> {
                View seen = view;
                return seen.led() == partitions && ledBy(seen, args) == 0;
            });
            case "await-replicas" -> Commands.await("all replicas", () -> view.replicas() == replicas);
            default -> {
                return read(name, args);
            }
        }
        return "done";
    }

    private Object read(String name, int[] args) {
        return switch (name) {
            case "leaderships" -> ledBy(view, args);
            case "copied" -> String.join(" ", Participant.COPIED);
            case "placement" -> view.partitions().entrySet().stream().map(Object::toString).collect(Collectors.joining("\n"));
            default -> throw new IllegalArgumentException("unknown command " + name);
        };
    }

    private static int ledBy(View seen, int[] ids) {
        return Arrays.stream(ids).map(id -> seen.leaderships().getOrDefault("b" + id, 0)).sum();
    }

    private static ClusterConfig withRacks() {
        var config = new ClusterConfig(CLUSTER);
        config.setTopologyAwareEnabled(true);
        config.setTopology("/rack/host");
        config.setFaultZoneType("rack");
        config.setDelayRebalaceEnabled(true);
        config.setRebalanceDelayTime(DELAY_MS);
        return config;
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
        Map<String, Integer> leaderships = new HashMap<>();
        int led = 0;
        int ready = 0;
        for (ExternalView resource : table.getExternalViews()) {
            states.putAll(resource.getRecord().getMapFields());
        }
        for (Map<String, String> partition : states.values()) {
            led += partition.containsValue("LEADER") ? 1 : 0;
            for (var replica : partition.entrySet()) {
                boolean leads = replica.getValue().equals("LEADER");
                leaderships.merge(replica.getKey(), leads ? 1 : 0, Integer::sum);
                ready += leads || replica.getValue().equals("STANDBY") ? 1 : 0;
            }
        }
        view = new View(states, leaderships, led, ready);
    }

    private void join(int id) throws Exception {
        String name = "b" + id;
        if (!admin.getInstancesInCluster(CLUSTER).contains(name)) {
            var instance = new InstanceConfig(name);
            instance.setHostName(name);
            instance.setPort("1");
            instance.setDomain("rack=r" + id % 3 + ",host=" + name);
            admin.addInstance(CLUSTER, instance);
        }
        participants.put(id, Participant.connect(name, zooKeeper));
    }

    private void addResource(String name, int count, int copies, Class<?> rebalancer) {
        var state = new IdealState(name);
        state.setRebalanceMode(IdealState.RebalanceMode.FULL_AUTO);
        state.setRebalancerClassName(rebalancer.getName());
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

    private void awaitCreated(int count, int size, int copies) throws Exception {
        topics += count;
        partitions += count * size;
        replicas += count * size * copies;
        Commands.await("the new partitions", () -> view.led() == partitions);
    }

    private void create(int count, int size, int copies) throws Exception {
        Commands.each(IntStream.range(0, Math.min(count, CREATORS)).toArray(), creator -> {
            for (int i = creator; i < count; i += CREATORS) {
                addResource("t" + (topics + i), size, copies, DelayedAutoRebalancer.class);
            }
        });
        awaitCreated(count, size, copies);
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
        addResource(name, sizes.length, 3, WagedRebalancer.class);
        awaitCreated(1, sizes.length, 3);
    }

    private void deleteAll() throws Exception {
        admin.getResourcesInCluster(CLUSTER).forEach(name -> admin.dropResource(CLUSTER, name));
        partitions = 0;
        replicas = 0;
        Commands.await("the deletion", () -> view.partitions().isEmpty());
    }
}
