import java.lang.management.ManagementFactory;
import javax.management.JMException;
import javax.management.ObjectName;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;

/** A standalone Helix controller that also reports its role and planning time. Arguments: the command port, ZooKeeper. */
final class HelixController {
    private HelixController() {}

    public static void main(String[] args) throws Exception {
        HelixManager manager =
            HelixManagerFactory.getZKHelixManager(HelixFleet.CLUSTER, "c" + args[0], InstanceType.CONTROLLER, args[1]);
        manager.connect();
        Commands.serve(args[0], (name, numbers) -> switch (name) {
            case "is-leader" -> manager.isLeader();
            case "baseline-seconds" -> seconds("GlobalBaselineCalc");
            default -> throw new IllegalArgumentException("unknown command " + name);
        });
    }

    /** The time of all runs of one WAGED stage so far, from Helix's own metrics. */
    private static double seconds(String stage) throws JMException {
        var server = ManagementFactory.getPlatformMBeanServer();
        ObjectName bean = server.queryNames(new ObjectName("Rebalancer:*"), null).iterator().next();
        Number meanMs = (Number) server.getAttribute(bean, stage + "LatencyGauge.Mean");
        Number runs = (Number) server.getAttribute(bean, stage + "Counter");
        return meanMs.doubleValue() * runs.longValue() / 1000;
    }
}
