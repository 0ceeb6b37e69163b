import java.io.IOException;
import java.net.URI;
import java.util.Map;
import org.apache.storm.Config;
import org.apache.storm.StormSubmitter;
import org.apache.storm.spout.SpoutOutputCollector;
import org.apache.storm.task.TopologyContext;
import org.apache.storm.topology.BasicOutputCollector;
import org.apache.storm.topology.FailedException;
import org.apache.storm.topology.OutputFieldsDeclarer;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.topology.base.BaseBasicBolt;
import org.apache.storm.topology.base.BaseRichSpout;
import org.apache.storm.tuple.Fields;
import org.apache.storm.tuple.Tuple;
import org.apache.storm.tuple.Values;

/** A topology on two workers that squares the numbers of the feed. Each number passes through both workers. */
public class Squares {
    static long get(String url) {
        try (var response = URI.create(url).toURL().openStream()) {
            return Long.parseLong(new String(response.readAllBytes()));
        } catch (IOException error) {
            throw new FailedException(error);
        }
    }

    static class Numbers extends BaseRichSpout {
        private String feed;
        private SpoutOutputCollector collector;

        @Override
        public void open(Map<String, Object> config, TopologyContext context, SpoutOutputCollector collector) {
            this.feed = (String) config.get("feed");
            this.collector = collector;
        }

        @Override
        public void nextTuple() {
            long number = get(feed + "/next");
            if (number != 0) {
                collector.emit(new Values(number), number);
            }
        }

        @Override
        public void ack(Object number) {
            get(feed + "/done/" + number);
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {
            declarer.declare(new Fields("number"));
        }
    }

    static class Square extends BaseBasicBolt {
        private String feed;

        @Override
        public void prepare(Map<String, Object> config, TopologyContext context) {
            feed = (String) config.get("feed");
        }

        @Override
        public void execute(Tuple tuple, BasicOutputCollector collector) {
            long number = tuple.getLong(0);
            get(feed + "/result/" + number + "/" + number * number);
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {}
    }

    public static void main(String[] arguments) throws Exception {
        var builder = new TopologyBuilder();
        builder.setSpout("numbers", new Numbers());
        builder.setBolt("square", new Square(), 2).allGrouping("numbers");
        var config = new Config();
        config.put("feed", arguments[0]);
        config.setNumWorkers(2);
        // An idle executor otherwise polls every millisecond.
        config.put(Config.TOPOLOGY_BOLT_WAIT_PROGRESSIVE_LEVEL2_COUNT, 0);
        config.put(Config.TOPOLOGY_BOLT_WAIT_PROGRESSIVE_LEVEL3_SLEEP_MILLIS, 50);
        config.put(Config.TOPOLOGY_SPOUT_RECVQ_SKIPS, 0);
        StormSubmitter.submitTopology("squares", config, builder.createTopology());
    }
}
