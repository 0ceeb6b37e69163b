import java.io.FileWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Map;
import org.apache.storm.Config;
import org.apache.storm.StormSubmitter;
import org.apache.storm.generated.KillOptions;
import org.apache.storm.spout.SpoutOutputCollector;
import org.apache.storm.task.TopologyContext;
import org.apache.storm.topology.BasicOutputCollector;
import org.apache.storm.topology.OutputFieldsDeclarer;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.topology.base.BaseBasicBolt;
import org.apache.storm.topology.base.BaseRichSpout;
import org.apache.storm.tuple.Fields;
import org.apache.storm.tuple.Tuple;
import org.apache.storm.tuple.Values;
import org.apache.storm.utils.NimbusClient;
import org.apache.storm.utils.Utils;

/** A Storm topology that appends 0, 1, 4, 9, ... to a file. Arguments: {@code submit NAME FILE} or {@code kill NAME}. */
public class SquaresTopology {
  public static void main(String[] arguments) throws Exception {
    if (arguments[0].equals("kill")) {
      KillOptions options = new KillOptions();
      options.set_wait_secs(0);
      NimbusClient.getConfiguredClient(Utils.readStormConfig()).getClient().killTopologyWithOpts(arguments[1], options);
      return;
    }
    TopologyBuilder builder = new TopologyBuilder();
    builder.setSpout("numbers", new NumberSpout());
    builder.setBolt("squares", new SquareBolt(arguments[2])).globalGrouping("numbers");
    StormSubmitter.submitTopology(arguments[1], new Config(), builder.createTopology());
  }

  static class NumberSpout extends BaseRichSpout {
    private SpoutOutputCollector collector;
    private long next;

    @Override
    public void open(Map configuration, TopologyContext context, SpoutOutputCollector collector) {
      this.collector = collector;
    }

    @Override
    public void nextTuple() {
      Utils.sleep(200);
      collector.emit(new Values(next++));
    }

    @Override
    public void declareOutputFields(OutputFieldsDeclarer declarer) {
      declarer.declare(new Fields("number"));
    }
  }

  static class SquareBolt extends BaseBasicBolt {
    private final String path;

    SquareBolt(String path) {
      this.path = path;
    }

    @Override
    public void execute(Tuple tuple, BasicOutputCollector collector) {
      try (FileWriter file = new FileWriter(path, true)) {
        file.write(tuple.getLong(0) * tuple.getLong(0) + "\n");
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }

    @Override
    public void declareOutputFields(OutputFieldsDeclarer declarer) {}
  }
}
