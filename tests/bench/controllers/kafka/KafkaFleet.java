import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.BrokerHeartbeatRequestData;
import org.apache.kafka.common.message.BrokerHeartbeatResponseData;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.message.BrokerRegistrationResponseData;
import org.apache.kafka.common.message.CreateTopicsRequestData;
import org.apache.kafka.common.message.DeleteTopicsRequestData;
import org.apache.kafka.controller.QuorumFeatures;

/**
 * Simulated Kafka brokers: they register and send heartbeats, store nothing, and share one copy of the metadata log.
 * Arguments: the command port, the cluster id, and the controllers' ports.
 */
final class KafkaFleet {
    private static final long HEARTBEAT_MS = 2000; // the default of broker.heartbeat.interval.ms
    private static final int TOPICS_PER_REQUEST = 50; // A request may produce 10,000 records.
    private static final int CREATORS = 4;
    private static final int TIMEOUT_MS = 60_000;
    private static final int PORT = Integer.getInteger("advertised.port", 1); // By default, nothing listens there.

    private final Quorum quorum;
    private final MetadataObserver observer;
    private final Map<Integer, Broker> brokers = new ConcurrentHashMap<>();
    private final AtomicInteger topics = new AtomicInteger();

    private final class Broker {
        private final Quorum.Connection connection = quorum.new Connection();
        private final BrokerHeartbeatRequestData beat = new BrokerHeartbeatRequestData();
        private volatile boolean isUp = true;
        private volatile boolean isServing = true;

        void join(int id) throws Exception {
            var request = new BrokerRegistrationRequestData().setBrokerId(id).setClusterId(quorum.clusterId)
                .setIncarnationId(Uuid.randomUuid()).setRack("r" + id % 3).setLogDirs(List.of(Uuid.randomUuid()));
            request.listeners().add(
                new BrokerRegistrationRequestData.Listener().setName("PLAINTEXT").setHost("127.0.0.1").setPort(PORT));
            QuorumFeatures.defaultSupportedFeatureMap(false).forEach((name, range) -> request.features().add(
                new BrokerRegistrationRequestData.Feature().setName(name)
                    .setMinSupportedVersion(range.min()).setMaxSupportedVersion(range.max())));
            long epoch = ((BrokerRegistrationResponseData) connection.call(request)).brokerEpoch();
            beat.setBrokerId(id).setBrokerEpoch(epoch);
            Commands.await("the registration record", () -> observer.lastOffset() >= epoch);
            Commands.await("the broker to be unfenced", () -> !heartbeat().isFenced());
            Commands.spawn(() -> {
                Thread.sleep(id * 397L % HEARTBEAT_MS); // spreads the brokers over the interval
                while (keepAlive()) {
                    Thread.sleep(HEARTBEAT_MS);
                }
                return null;
            });
        }

        private synchronized BrokerHeartbeatResponseData heartbeat() throws Exception {
            return (BrokerHeartbeatResponseData) connection.call(beat.setCurrentMetadataOffset(observer.lastOffset()));
        }

        private synchronized boolean keepAlive() throws Exception {
            if (isUp) {
                isUp = !heartbeat().shouldShutDown();
            }
            return isUp;
        }

        synchronized void leave() throws Exception {
            isServing = false;
            beat.setWantShutDown(true);
            keepAlive();
        }

        synchronized void silence() throws Exception {
            keepAlive();
            isUp = false;
            isServing = false;
        }

        /** Runs the code of a session timeout without waiting for one. */
        synchronized void fenceBriefly() throws Exception {
            beat.setWantFence(true);
            heartbeat();
            beat.setWantFence(false);
            heartbeat();
        }
    }

    private KafkaFleet(Quorum quorum) {
        this.quorum = quorum;
        observer = new MetadataObserver(quorum);
    }

    public static void main(String[] args) throws Exception {
        var fleet = new KafkaFleet(new Quorum(args[1], Arrays.stream(args).skip(2).mapToInt(Integer::parseInt).toArray()));
        Commands.spawn(fleet.observer::run);
        Commands.serve(args[0], fleet::run);
    }

    private Object run(String name, int[] args) throws Exception {
        switch (name) {
            case "join" -> Commands.each(args, this::join);
            case "leave" -> brokers.get(args[0]).leave();
            case "silence" -> Commands.each(args, id -> brokers.get(id).silence());
            case "fence" -> Commands.each(args, id -> brokers.get(id).fenceBriefly());
            case "create" -> create(args[0], args[1], args[2]);
            case "delete" -> deleteAll();
            case "await-writable" -> Commands.await("writable partitions", this::isWritable);
            case "avoid" -> quorum.avoid(args);
            case "leaderships" -> {
                return ledBy(args);
            }
            case "active" -> {
                return quorum.active + 1;
            }
            default -> throw new IllegalArgumentException("unknown command " + name);
        }
        return "done";
    }

    /** Every partition has a leader, and no write waits for an absent broker. */
    private boolean isWritable() {
        return observer.ledBy(-1) == 0 && brokers.entrySet().stream()
            .allMatch(broker -> broker.getValue().isServing || observer.inSync(broker.getKey()) == 0);
    }

    private int ledBy(int[] ids) {
        return Arrays.stream(ids).map(observer::ledBy).sum();
    }

    private void join(int id) throws Exception {
        Broker broker = new Broker();
        Broker previous = brokers.put(id, broker);
        Commands.await("the previous shutdown", () -> previous == null || !previous.isUp);
        broker.join(id);
    }

    private void create(int count, int partitions, int replicas) throws Exception {
        int expected = observer.partitions() + count * partitions;
        var next = new AtomicInteger(topics.getAndAdd(count));
        int end = next.get() + count;
        Commands.each(IntStream.range(0, Math.min(count, CREATORS)).toArray(), creator -> {
            try (var connection = quorum.new Connection()) {
                for (int first; (first = next.getAndAdd(TOPICS_PER_REQUEST)) < end;) {
                    var request = new CreateTopicsRequestData().setTimeoutMs(TIMEOUT_MS);
                    for (int i = first; i < Math.min(first + TOPICS_PER_REQUEST, end); i++) {
                        request.topics().add(new CreateTopicsRequestData.CreatableTopic().setName("topic-" + i)
                            .setNumPartitions(partitions).setReplicationFactor((short) replicas));
                    }
                    connection.call(request);
                }
            }
        });
        Commands.await("the new partitions", () -> observer.partitions() == expected && isWritable());
    }

    private void deleteAll() throws Exception {
        var request = new DeleteTopicsRequestData().setTimeoutMs(TIMEOUT_MS);
        observer.topics().forEach(id -> request.topics().add(new DeleteTopicsRequestData.DeleteTopicState().setTopicId(id)));
        try (var connection = quorum.new Connection()) {
            connection.call(request);
        }
        Commands.await("the deletion", () -> observer.partitions() == 0);
    }
}
