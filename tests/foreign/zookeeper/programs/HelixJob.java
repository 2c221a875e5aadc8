import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.controller.HelixControllerMain;
import org.apache.helix.examples.MasterSlaveStateModelFactory;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.BuiltInStateModelDefinitions;
import org.apache.helix.model.ExternalView;
import org.apache.helix.model.InstanceConfig;

/** Spreads four partitions over three participants. One that is a master leaves, and the others take over. */
public class HelixJob {
    static final String CLUSTER = "shop";
    static final String RESOURCE = "orders";
    static final String MODEL = "MasterSlave";
    static final int PARTITIONS = 4;
    static final List<String> STATES = List.of("MASTER", "SLAVE");

    public static void main(String[] arguments) {
        // The servers leave threads behind, so the program has to exit explicitly.
        try {
            run(arguments[0]);
            System.exit(0);
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
    }

    static void run(String ensemble) throws Exception {
        var admin = new ZKHelixAdmin.Builder().setZkAddress(ensemble).build();
        admin.addCluster(CLUSTER);
        admin.addStateModelDef(CLUSTER, MODEL, BuiltInStateModelDefinitions.MasterSlave.getStateModelDefinition());
        Map<String, HelixManager> participants = new HashMap<>();
        for (String name : List.of("localhost_1", "localhost_2", "localhost_3")) {
            admin.addInstance(CLUSTER, InstanceConfig.toInstanceConfig(name));
            var manager = HelixManagerFactory.getZKHelixManager(CLUSTER, name, InstanceType.PARTICIPANT, ensemble);
            manager.getStateMachineEngine().registerStateModelFactory(MODEL, new MasterSlaveStateModelFactory(name));
            manager.connect();
            participants.put(name, manager);
        }
        admin.addResource(CLUSTER, RESOURCE, PARTITIONS, MODEL, "FULL_AUTO");
        admin.rebalance(CLUSTER, RESOURCE, STATES.size());
        HelixControllerMain.startHelixController(ensemble, CLUSTER, "controller", HelixControllerMain.STANDALONE);

        awaitAssignment(admin, participants.keySet()).getStateMap(RESOURCE + "_0").forEach((name, state) -> {
            if (state.equals("MASTER")) {
                participants.remove(name).disconnect();
            }
        });
        awaitAssignment(admin, participants.keySet());
    }

    static ExternalView awaitAssignment(ZKHelixAdmin admin, Set<String> participants) throws Exception {
        while (true) {
            ExternalView view = admin.getResourceExternalView(CLUSTER, RESOURCE);
            if (view != null && isComplete(view, participants)) {
                System.out.println(view.getRecord().getMapFields());
                return view;
            }
            Thread.sleep(100);
        }
    }

    /** Returns whether every partition has a master and a slave, and exactly these participants hold them. */
    static boolean isComplete(ExternalView view, Set<String> participants) {
        var partitions = view.getRecord().getMapFields().values();
        var holders = partitions.stream().flatMap(states -> states.keySet().stream()).collect(Collectors.toSet());
        return partitions.size() == PARTITIONS
                && holders.equals(participants)
                && partitions.stream().allMatch(states -> states.values().stream().sorted().toList().equals(STATES));
    }
}
