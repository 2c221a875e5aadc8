package external;

import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** A process of server.py. */
public final class Server {
    /** The system properties with which tests configure the server that they expect in their own process. */
    private static final List<String> FORWARDED = List.of(
            "jute.maxbuffer",
            "znode.container.checkIntervalMs",
            "zookeeper.DigestAuthenticationProvider.superDigest",
            "zookeeper.extendedTypesEnabled");

    /** Whether the current test has started a server. */
    static volatile boolean used;

    private final Process process;

    /** Starts a server with the settings of a zoo.cfg, and waits until it serves unless it needs a quorum. */
    public Server(Map<?, ?> settings) throws IOException, InterruptedException {
        List<String> lines = settings.entrySet().stream().map(e -> e.getKey() + "=" + e.getValue()).toList();
        Path directory = Files.createDirectories(Path.of(settings.get("dataDir").toString()));
        List<String> command = new ArrayList<>(List.of(System.getProperty("server.command")));
        for (String name : FORWARDED) {
            if (System.getProperty(name) != null) {
                command.add("-D" + name + "=" + System.getProperty(name));
            }
        }
        command.add(Files.write(directory.resolve("zoo.cfg"), lines).toString());
        process = new ProcessBuilder(command).inheritIO().start();
        used = true;

        boolean alone = lines.stream().noneMatch(line -> line.startsWith("server."));
        while (alone && !serves(Integer.parseInt(settings.get("clientPort").toString()))) {
            if (!process.isAlive()) {
                throw new IOException("the server exited with status " + process.exitValue());
            }
            Thread.sleep(20);
        }
    }

    private static boolean serves(int port) {
        try (Socket socket = new Socket("127.0.0.1", port)) {
            socket.setSoTimeout(1000);
            socket.getOutputStream().write("srvr".getBytes());
            return new String(socket.getInputStream().readAllBytes()).contains("Mode:");
        } catch (IOException notYet) {
            return false;
        }
    }

    public void stop() {
        process.destroy();
        process.onExit().join();
    }

    public void kill() {
        process.destroyForcibly().onExit().join();
    }
}
