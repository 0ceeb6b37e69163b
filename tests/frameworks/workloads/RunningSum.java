import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** A Flink job that reads numbers from one local port and writes their running sum to another. */
public class RunningSum {
  public static void main(String[] ports) throws Exception {
    StreamExecutionEnvironment environment = StreamExecutionEnvironment.getExecutionEnvironment();
    environment
        .socketTextStream("127.0.0.1", Integer.parseInt(ports[0]))
        .map(line -> Long.valueOf(line))
        .keyBy(number -> 0)
        .reduce(Long::sum)
        .map(sum -> sum + "\n")
        .writeToSocket("127.0.0.1", Integer.parseInt(ports[1]), new SimpleStringSchema());
    environment.execute("running sum");
  }
}
