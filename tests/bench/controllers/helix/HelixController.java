import java.lang.management.ManagementFactory;
import javax.management.JMException;
import javax.management.ObjectName;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;

/** A standalone Helix controller that also reports its planning time. Arguments: the command port, ZooKeeper. */
final class HelixController {
    private HelixController() {}

    public static void main(String[] args) throws Exception {
        HelixManager manager =
            HelixManagerFactory.getZKHelixManager(HelixFleet.CLUSTER, "c" + args[0], InstanceType.CONTROLLER, args[1]);
        manager.connect();
        Commands.serve(args[0], (name, numbers) -> switch (name) {
            case "planning-seconds" -> seconds("GlobalBaselineCalc") + seconds("PartialRebalance");
            case "partial-runs" -> metric("PartialRebalanceCounter");
            default -> throw new IllegalArgumentException("unknown command " + name);
        });
    }

    /** The time of all runs of one WAGED stage so far, from Helix's own metrics. */
    private static double seconds(String stage) throws JMException {
        return metric(stage + "LatencyGauge.Mean").doubleValue() * metric(stage + "Counter").longValue() / 1000;
    }

    private static Number metric(String name) throws JMException {
        var server = ManagementFactory.getPlatformMBeanServer();
        ObjectName bean = server.queryNames(new ObjectName("Rebalancer:*"), null).iterator().next();
        return (Number) server.getAttribute(bean, name);
    }
}
