import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.SolrRequest;
import org.apache.solr.client.solrj.impl.CloudHttp2SolrClient;
import org.apache.solr.client.solrj.request.CollectionAdminRequest;
import org.apache.solr.client.solrj.request.GenericSolrRequest;
import org.apache.solr.common.SolrInputDocument;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** Starts a SolrCloud node, fills and queries a collection of two shards, and reads the ensemble's status. */
public class SolrJob {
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
        Path files = Path.of(System.getProperty("files"));
        Path home = Files.createDirectory(Path.of("solr").toAbsolutePath());
        Files.copy(files.resolve("solr.xml"), home.resolve("solr.xml"));
        System.setProperty("zkHost", ensemble + "/solr");
        System.setProperty("createZkChroot", "true");
        var node = new JettySolrRunner(home.toString(), new Properties(), JettyConfig.builder().setPort(8983).build());
        node.start();
        node.getCoreContainer().getConfigSetService().uploadConfig("minimal", files.resolve("conf"), false);

        try (var client = new CloudHttp2SolrClient.Builder(List.of(ensemble), Optional.of("/solr")).build()) {
            CollectionAdminRequest.createCollection("products", "minimal", 2, 1).process(client);
            for (int id = 0; id < 10; id++) {
                client.add("products", new SolrInputDocument("id", Integer.toString(id)));
            }
            client.commit("products");
            long found = client.query("products", new SolrQuery("*:*")).getResults().getNumFound();
            if (found != 10) {
                throw new AssertionError("the query found " + found + " documents");
            }
            CollectionAdminRequest.deleteCollection("products").process(client);
        }
        // This page parses /zookeeper/config and the four-letter words of every member.
        try (var client = node.newClient()) {
            var request = new GenericSolrRequest(SolrRequest.METHOD.GET, "/admin/zookeeper/status");
            var status = (Map<?, ?>) client.request(request).get("zkStatus");
            if (!"green".equals(status.get("status"))) {
                throw new AssertionError("Solr reports " + status);
            }
        }
        node.stop();
    }
}
