import static java.lang.System.getenv;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchResponse;
import io.grpc.netty.GrpcSslContexts;
import java.io.File;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/**
 * Uses jetcd as a user with rights on app/ only, and prints tests/foreign/restricted.txt. It takes the endpoints
 * from ENDPOINTS, and the credentials from etcdctl's environment variables.
 */
public final class Restricted {
    private static final ByteSequence KEY = bytes("app/jetcd");

    private Restricted() {}

    public static void main(String[] arguments) {
        // The client's threads would keep the process alive.
        try {
            run(connect(getenv("ETCDCTL_USER"), getenv("ETCDCTL_PASSWORD")));
            System.exit(0);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static void run(Client client) throws Exception {
        var kv = client.getKVClient();
        long lease = await(client.getLeaseClient().grant(60)).getID();
        await(kv.put(KEY, bytes("1"), PutOption.builder().withLeaseId(lease).build()));
        System.out.println("get: " + await(kv.get(KEY)).getKvs().get(0).getValue());
        var txn = await(kv.txn().If(new Cmp(KEY, Cmp.Op.EQUAL, CmpTarget.value(bytes("1"))))
            .Then(Op.put(KEY, bytes("2"), PutOption.DEFAULT)).commit());
        System.out.println("transaction: " + txn.isSucceeded());
        var watched = new CompletableFuture<WatchResponse>();
        var from = WatchOption.builder().withRevision(txn.getHeader().getRevision()).build();
        client.getWatchClient().watch(KEY, from, watched::complete, watched::completeExceptionally);
        System.out.println("watch: " + await(watched).getEvents().get(0).getKeyValue().getValue());
        System.out.println("keep-alive: " + await(client.getLeaseClient().keepAliveOnce(lease)).getTTL());
        var lock = await(client.getLockClient().lock(KEY, lease));
        await(client.getLockClient().unlock(lock.getKey()));
        System.out.println("lock: released");
        System.out.println("forbidden get: " + refusal(kv.get(bytes("other"))));
        System.out.println("forbidden put: " + refusal(kv.put(bytes("other"), bytes("1"))));
        System.out.println("wrong password: " + refusal(connect("jetcd", "wrong").getKVClient().get(KEY)));
    }

    private static Client connect(String user, String password) throws Exception {
        String[] endpoints = getenv("ENDPOINTS").split(",");
        var builder = Client.builder().endpoints(endpoints);
        if (user != null) {
            builder.user(bytes(user)).password(bytes(password));
        }
        if (getenv("ETCDCTL_CACERT") != null) {
            var tls = GrpcSslContexts.forClient().trustManager(new File(getenv("ETCDCTL_CACERT")));
            if (getenv("ETCDCTL_CERT") != null) {
                tls.keyManager(new File(getenv("ETCDCTL_CERT")), new File(getenv("ETCDCTL_KEY")));
            }
            builder.sslContext(tls.build());
        }
        return builder.build();
    }

    /** Returns the server's message, without the status code that jetcd puts before it. */
    private static String refusal(Future<?> call) throws Exception {
        try {
            await(call);
            return "succeeded";
        } catch (ExecutionException error) {
            Throwable cause = error;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            return cause.getMessage().replaceFirst(".*(?=etcdserver:)", "");
        }
    }

    private static <T> T await(Future<T> call) throws Exception {
        return call.get(60, TimeUnit.SECONDS);
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }
}
