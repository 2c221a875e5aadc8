package org.apache.curator.test;

import external.Server;
import java.util.Properties;

/** Replaces the class of curator-test that starts a server in the test's process. */
public class ZooKeeperServerEmbeddedAdapter implements ZooKeeperMainFace {
    private Server server;
    private int port;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        try {
            Properties settings = builder.buildProperties();
            settings.replace("clientPort", "0", Integer.toString(InstanceSpec.getRandomPort()));
            port = Integer.parseInt(settings.getProperty("clientPort"));
            server = new Server(settings);
        } catch (Exception e) {
            throw new FailedServerStartException(e);
        }
    }

    @Override
    public int getClientPort() {
        return port;
    }

    @Override
    public void kill() {
        server.kill();
    }

    @Override
    public void close() {
        if (server != null) {
            server.stop();
        }
    }
}
