package external;

import java.io.PrintStream;
import java.util.List;
import java.util.Optional;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs a test class, or the named methods of it, and prints the results for suites.py. */
public class Runner implements TestExecutionListener {
    /** The original standard output, which tests of the command line replace. */
    private static final PrintStream LOG = System.out;

    public static void main(String[] arguments) {
        List<String> methods = List.of(arguments).subList(1, arguments.length);
        PostDiscoveryFilter filter =
                test -> FilterResult.includedIf(methods.isEmpty() || methods.contains(name(test.getSource())));
        var request = LauncherDiscoveryRequestBuilder.request()
                .selectors(DiscoverySelectors.selectClass(arguments[0]))
                .filters(filter);
        LauncherFactory.create().execute(request.build(), new Runner());
        // Some tests leave threads behind.
        System.exit(0);
    }

    private static String name(Optional<TestSource> source) {
        return source.orElse(null) instanceof MethodSource method ? method.getMethodName() : "(incomplete)";
    }

    private static void report(TestIdentifier test, String outcome) {
        LOG.print("\nRESULT " + outcome + " " + name(test.getSource()) + "\n");
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        // Some tests change or clear this property, and later ones would then run against ZooKeeper.
        System.setProperty("zookeeper.serverCnxnFactory", Factory.class.getName());
        Server.used = false;
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        report(test, "skipped");
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        result.getThrowable().ifPresent(failure -> {
            LOG.print("CAUSE ");
            failure.printStackTrace(LOG);
        });
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            report(test, "failed");
        } else if (test.isTest()) {
            // A test that passes without the server under test proves nothing about it.
            boolean counts = Server.used && result.getStatus() == TestExecutionResult.Status.SUCCESSFUL;
            report(test, counts ? "passed" : "skipped");
        }
    }
}
