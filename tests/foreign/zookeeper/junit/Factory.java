package external;

import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Map;
import org.apache.zookeeper.server.ServerCnxn;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/** Gives the client port of ZooKeeper's tests to another process. No client reaches the test's own server. */
public class Factory extends ServerCnxnFactory {
    private InetSocketAddress address;
    private Server server;

    @Override
    public void configure(InetSocketAddress address, int maxConnections, int backlog, boolean secure) {
        this.address = address;
    }

    @Override
    public void startup(ZooKeeperServer embedded, boolean start) throws IOException, InterruptedException {
        // The fixtures read and close the database of the embedded server.
        setZooKeeperServer(embedded);
        embedded.startdata();
        server = new Server(Map.of(
                "dataDir", new File(embedded.getTxnLogFactory().getSnapDir().getParentFile(), "external"),
                "clientPort", address.getPort(),
                "tickTime", embedded.getTickTime()));
    }

    @Override
    public void start() {
        throw new UnsupportedOperationException("the test runs an ensemble in its own process");
    }

    @Override
    public void shutdown() {
        if (server != null) {
            server.stop();
        }
    }

    @Override public int getLocalPort() { return address.getPort(); }
    @Override public InetSocketAddress getLocalAddress() { return address; }
    @Override public Iterable<ServerCnxn> getConnections() { return List.of(); }
    @Override public Iterable<Map<String, Object>> getAllConnectionInfo(boolean brief) { return List.of(); }
    @Override public int getMaxClientCnxnsPerHost() { return 0; }
    @Override public int getSocketListenBacklog() { return -1; }
    @Override public void setMaxClientCnxnsPerHost(int max) {}
    @Override public void reconfigure(InetSocketAddress address) {}
    @Override public void closeAll(ServerCnxn.DisconnectReason reason) {}
    @Override public void resetAllConnectionStats() {}
    @Override public void join() {}
}
