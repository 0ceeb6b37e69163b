import static java.nio.charset.StandardCharsets.UTF_8;

import org.apache.cassandra.thrift.Cassandra;
import org.apache.cassandra.thrift.Compression;
import org.apache.cassandra.thrift.ConsistencyLevel;
import org.apache.cassandra.thrift.CqlResult;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.transport.TFramedTransport;
import org.apache.thrift.transport.TSocket;

/** Executes each argument as a CQL statement on the local node, and prints the first column of every row. */
public class CqlClient {
  public static void main(String[] statements) throws Exception {
    TFramedTransport transport = new TFramedTransport(new TSocket("127.0.0.1", 9160));
    transport.open();
    Cassandra.Client client = new Cassandra.Client(new TBinaryProtocol(transport));
    for (String statement : statements) {
      CqlResult result = client.execute_cql3_query(UTF_8.encode(statement), Compression.NONE, ConsistencyLevel.ONE);
      if (result.isSetRows()) {
        result.getRows().forEach(row -> System.out.println(new String(row.getColumns().get(0).getValue(), UTF_8)));
      }
    }
    transport.close();
  }
}
