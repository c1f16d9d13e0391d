import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.NotificationContext;
import org.apache.helix.model.LeaderStandbySMD;
import org.apache.helix.model.Message;
import org.apache.helix.participant.statemachine.StateModel;
import org.apache.helix.participant.statemachine.StateModelFactory;
import org.apache.helix.participant.statemachine.StateModelInfo;
import org.apache.helix.participant.statemachine.Transition;

/** A replica of a real Helix participant that stores nothing, so every transition ends at once. */
@StateModelInfo(initialState = "OFFLINE", states = {"LEADER", "STANDBY", "OFFLINE"})
public final class Participant extends StateModel {
    /** The partition of each replica that was built in this process. */
    static final Queue<String> COPIED = new ConcurrentLinkedQueue<>();

    private Participant() {}

    static HelixManager connect(String name, String zooKeeper) throws Exception {
        HelixManager manager =
            HelixManagerFactory.getZKHelixManager(HelixFleet.CLUSTER, name, InstanceType.PARTICIPANT, zooKeeper);
        manager.getStateMachineEngine().registerStateModelFactory(LeaderStandbySMD.name, new StateModelFactory<>() {
            @Override
            public StateModel createNewStateModel(String resource, String partition) {
                return new Participant();
            }
        });
        manager.connect();
        return manager;
    }

    /** Helix finds this method by its annotation. */
    @Transition(from = "*", to = "*")
    public void change(Message message, NotificationContext context) {
        if (message.getFromState().equals("OFFLINE") && message.getToState().equals("STANDBY")) {
            COPIED.add(message.getPartitionName());
        }
    }

    @Override
    public void reset() {} // The inherited method logs a warning for each replica.
}
