import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The load of broker.lua for real Kafka brokers: one producer per partition, with acks=all.
 * Arguments: the command port and the bootstrap servers.
 */
final class KafkaProducers {
    private static final String TOPIC = "t";
    private static final int REPLICAS = 3;
    private static final long PAUSE_MS = 10; // between a producer's writes

    private final Map<String, Object> config;
    private final Admin admin;
    private final List<AtomicLong> acknowledged = new CopyOnWriteArrayList<>();
    private final AtomicLong longestPauseNs = new AtomicLong();

    private KafkaProducers(String servers) {
        // By default a producer waits 30 s for a frozen broker, which is longer than the failover takes.
        config = Map.of("bootstrap.servers", servers, "request.timeout.ms", 2000,
            "socket.connection.setup.timeout.ms", 1000, "socket.connection.setup.timeout.max.ms", 1000);
        admin = Admin.create(Map.of("bootstrap.servers", servers));
    }

    public static void main(String[] args) throws Exception {
        Commands.serve(args[0], new KafkaProducers(args[1])::run);
    }

    private Object run(String name, int[] args) throws Exception {
        return switch (name) {
            case "start" -> start(args[0], args[1]);
            case "leader" -> partitions().get(args[0]).leader().id();
            case "longest-pause" -> takeLongestPause(args[0]);
            default -> throw new IllegalArgumentException("unknown command " + name);
        };
    }

    private List<TopicPartitionInfo> partitions() throws Exception {
        return admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC).partitions();
    }

    private String start(int brokers, int partitions) throws Exception {
        Commands.await("the brokers", () -> {
            Thread.sleep(200);
            return admin.describeCluster().nodes().get().size() == brokers;
        });
        admin.createTopics(List.of(new NewTopic(TOPIC, partitions, (short) REPLICAS))).all().get();
        for (int i = 0; i < partitions; i++) {
            int partition = i;
            acknowledged.add(new AtomicLong());
            Commands.spawn(() -> produce(partition));
        }
        return "done";
    }

    private Void produce(int partition) throws Exception {
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            long last = System.nanoTime();
            while (true) {
                AtomicLong count = acknowledged.get(partition);
                producer.send(new ProducerRecord<>(TOPIC, partition, null, count.toString())).get();
                long now = System.nanoTime();
                longestPauseNs.accumulateAndGet(now - last, Math::max);
                count.incrementAndGet();
                last = now;
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    /** Waits for that many writes of each producer. Returns the longest pause since the last call, in seconds. */
    private double takeLongestPause(int writes) throws Exception {
        long[] before = acknowledged.stream().mapToLong(AtomicLong::get).toArray();
        for (int i = 0; i < before.length; i++) {
            int partition = i;
            Commands.await("a producer", () -> acknowledged.get(partition).get() >= before[partition] + writes);
        }
        return longestPauseNs.getAndSet(0) / 1e9;
    }
}
