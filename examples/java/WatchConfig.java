import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Scanner;
import java.util.concurrent.Callable;
import org.apache.zookeeper.KeeperException.ConnectionLossException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;

/** Prints a node's value whenever it changes, and writes each line of standard input to the node. */
public class WatchConfig implements Watcher {
    private static final int SESSION_TIMEOUT_MS = 30_000;
    private static final int ANY_VERSION = -1;

    private final ZooKeeper client;
    private final String path;
    private String value;

    WatchConfig(ZooKeeper client, String path) {
        this.client = client;
        this.path = path;
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length != 2) {
            exit("usage: WatchConfig HOST:PORT[,HOST:PORT...] PATH");
        }
        String path = arguments[1];
        try (ZooKeeper client = new ZooKeeper(arguments[0], SESSION_TIMEOUT_MS, event -> {});
                Scanner input = new Scanner(System.in, UTF_8)) {
            new WatchConfig(client, path).readAndWatch();
            while (input.hasNextLine()) {
                byte[] data = input.nextLine().getBytes(UTF_8);
                retry(() -> client.setData(path, data, ANY_VERSION));
            }
        }
    }

    /** A watch fires once, so every read sets the next one. */
    private synchronized void readAndWatch() throws Exception {
        byte[] data = retry(() -> client.getData(path, this, null));
        String latest = data == null ? "" : new String(data, UTF_8);
        if (!latest.equals(value)) {
            System.out.println((value == null ? "read " : "changed to ") + latest);
            value = latest;
        }
    }

    @Override
    public void process(WatchedEvent event) {
        if (event.getState() == Event.KeeperState.Expired) {
            exit("The session has expired, and its watch with it.");
        } else if (event.getType() != Event.EventType.None) {
            try {
                readAndWatch();
            } catch (Exception e) {
                exit("Cannot read " + path + ": " + e.getMessage());
            }
        }
    }

    /**
     * When a member fails, the client moves its session and watches to another one. A request that was in
     * flight may or may not have been applied, so only pass requests that are safe to repeat.
     */
    private static <T> T retry(Callable<T> request) throws Exception {
        while (true) {
            try {
                return request.call();
            } catch (ConnectionLossException e) {
                System.err.println("The connection was lost. Trying again.");
            }
        }
    }

    private static void exit(String message) {
        System.err.println(message);
        System.exit(1);
    }
}
