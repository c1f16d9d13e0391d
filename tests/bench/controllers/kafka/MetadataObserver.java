import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.FetchRequestData;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.metadata.PartitionChangeRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RemoveTopicRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** Fetches the metadata log as a broker does, and tracks the leaders and in-sync sets in its committed part. */
final class MetadataObserver {
    private static final int REPLICA_ID = 8999;
    private static final int FETCH_BYTES = 8 << 20;
    private static final int FETCH_WAIT_MS = 500;
    private static final int NO_LEADER_CHANGE = -2;

    private record Position(long offset, int epoch) {}

    private record Partition(int leader, List<Integer> inSync) {}

    private final Quorum quorum;
    private final Map<Uuid, List<Partition>> topics = new HashMap<>();
    private final Map<Integer, Integer> inSyncCounts = new HashMap<>();
    private final Map<Integer, Integer> leaderships = new HashMap<>();
    private final Deque<RecordBatch> uncommitted = new ArrayDeque<>();
    private Position fetched = new Position(0, 0);
    private volatile Position applied = fetched;
    private long highWatermark = -1;
    private int leaderEpoch;

    MetadataObserver(Quorum quorum) {
        this.quorum = quorum;
    }

    long lastOffset() {
        return applied.offset() - 1;
    }

    synchronized int partitions() {
        return leaderships.values().stream().mapToInt(Integer::intValue).sum();
    }

    /** Broker -1 has the partitions without a leader. */
    synchronized int ledBy(int broker) {
        return leaderships.getOrDefault(broker, 0);
    }

    /** The number of partitions in which the broker is in sync. */
    synchronized int inSync(int broker) {
        return inSyncCounts.getOrDefault(broker, 0);
    }

    synchronized List<Uuid> topics() {
        return List.copyOf(topics.keySet());
    }

    Void run() throws IOException, InterruptedException {
        try (var connection = quorum.new Connection()) {
            while (true) {
                AbstractResponse response = connection.send(request());
                var logs = response == null ? null : ((FetchResponseData) response.data()).responses();
                if (logs == null || logs.isEmpty() || !accept(logs.get(0).partitions().get(0))) {
                    quorum.active = (quorum.active + 1) % quorum.ports.length;
                    Thread.sleep(Quorum.RETRY_MS);
                }
            }
        }
    }

    private FetchRequestData request() {
        var partition = new FetchRequestData.FetchPartition().setCurrentLeaderEpoch(leaderEpoch)
            .setFetchOffset(fetched.offset()).setLastFetchedEpoch(fetched.epoch()).setHighWatermark(highWatermark)
            .setPartitionMaxBytes(FETCH_BYTES);
        var topic = new FetchRequestData.FetchTopic().setTopicId(Uuid.METADATA_TOPIC_ID).setPartitions(List.of(partition));
        return new FetchRequestData().setClusterId(quorum.clusterId).setMaxWaitMs(FETCH_WAIT_MS).setMaxBytes(FETCH_BYTES)
            .setReplicaState(new FetchRequestData.ReplicaState().setReplicaId(REPLICA_ID)).setTopics(List.of(topic));
    }

    /** Returns false if the response is not from the leader. */
    private boolean accept(FetchResponseData.PartitionData data) throws IOException {
        int knownEpoch = leaderEpoch;
        leaderEpoch = Math.max(leaderEpoch, data.currentLeader().leaderEpoch());
        if (data.errorCode() != 0) {
            return leaderEpoch > knownEpoch && data.currentLeader().leaderId() == Quorum.FIRST_ID + quorum.active;
        }
        if (data.snapshotId().endOffset() > 0) {
            throw new IOException("the controller has cut its log at " + data.snapshotId());
        }
        if (data.divergingEpoch().epoch() >= 0) {
            uncommitted.clear();
            fetched = applied;
            return true;
        }
        for (RecordBatch batch : FetchResponse.recordsOrFail(data).batches()) {
            uncommitted.add(batch);
            fetched = new Position(batch.nextOffset(), batch.partitionLeaderEpoch());
        }
        highWatermark = data.highWatermark();
        while (!uncommitted.isEmpty() && uncommitted.peek().nextOffset() <= highWatermark) {
            apply(uncommitted.remove());
        }
        return true;
    }

    private synchronized void apply(RecordBatch batch) {
        if (!batch.isControlBatch()) {
            batch.forEach(r ->
                apply(MetadataRecordSerde.INSTANCE.read(new ByteBufferAccessor(r.value()), r.valueSize()).message()));
        }
        applied = new Position(batch.nextOffset(), batch.partitionLeaderEpoch());
    }

    private Partition count(Partition partition, int delta) {
        leaderships.merge(partition.leader(), delta, Integer::sum);
        partition.inSync().forEach(broker -> inSyncCounts.merge(broker, delta, Integer::sum));
        return partition;
    }

    private void apply(ApiMessage message) {
        if (message instanceof PartitionRecord created) {
            topics.computeIfAbsent(created.topicId(), id -> new ArrayList<>())
                .add(count(new Partition(created.leader(), created.isr()), 1));
        } else if (message instanceof PartitionChangeRecord change) {
            List<Partition> partitions = topics.get(change.topicId());
            Partition old = count(partitions.get(change.partitionId()), -1);
            partitions.set(change.partitionId(), count(new Partition(
                change.leader() == NO_LEADER_CHANGE ? old.leader() : change.leader(),
                change.isr() == null ? old.inSync() : change.isr()), 1));
        } else if (message instanceof RemoveTopicRecord removed) {
            topics.remove(removed.topicId()).forEach(partition -> count(partition, -1));
        }
    }
}
