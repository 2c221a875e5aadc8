import java.nio.file.Path;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.LocalHBaseCluster;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Get;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/** Starts a master and a region server, and writes and reads a table of 100 rows. */
public class HBaseJob {
    static final TableName TABLE = TableName.valueOf("orders");
    static final byte[] FAMILY = Bytes.toBytes("details");
    static final byte[] COLUMN = Bytes.toBytes("amount");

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
        Configuration settings = HBaseConfiguration.create();
        settings.set("hbase.zookeeper.quorum", ensemble);
        settings.set("hbase.rootdir", Path.of("hbase").toUri().toString());
        settings.set("hbase.wal.provider", "filesystem");
        settings.setBoolean("hbase.cluster.distributed", true);
        settings.setBoolean("hbase.unsafe.stream.capability.enforce", false);
        settings.setInt("hbase.master.info.port", -1);
        settings.setInt("hbase.regionserver.info.port", -1);
        settings.setInt("hbase.master.start.timeout.localHBaseCluster", 180_000);
        var cluster = new LocalHBaseCluster(settings, 1, 1);
        cluster.startup();

        try (var connection = ConnectionFactory.createConnection(settings);
                var admin = connection.getAdmin();
                var table = connection.getTable(TABLE)) {
            var family = ColumnFamilyDescriptorBuilder.of(FAMILY);
            admin.createTable(TableDescriptorBuilder.newBuilder(TABLE).setColumnFamily(family).build());
            for (int row = 0; row < 100; row++) {
                table.put(new Put(Bytes.toBytes(row)).addColumn(FAMILY, COLUMN, Bytes.toBytes(row)));
            }
            for (int row = 0; row < 100; row++) {
                int value = Bytes.toInt(table.get(new Get(Bytes.toBytes(row))).value());
                if (value != row) {
                    throw new AssertionError("row " + row + " contains " + value);
                }
            }
            admin.disableTable(TABLE);
            admin.deleteTable(TABLE);
        }
        cluster.shutdown();
    }
}
