import java.io.File;
import java.io.IOException;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.lib.input.FileInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;

/** A Hadoop word count that stays in its map phase until a file exists. The argument is a directory with the file {@code input}. */
public class GatedWordCount {
  public static void main(String[] arguments) throws Exception {
    Job job = new Job();
    job.getConfiguration().set("gate.directory", arguments[0]);
    job.getConfiguration().setInt("mapred.map.max.attempts", 1);
    job.getConfiguration().setBoolean("mapred.map.tasks.speculative.execution", false);
    job.setJarByClass(GatedWordCount.class);
    job.setMapperClass(GatedMapper.class);
    job.setReducerClass(IntSumReducer.class);
    job.setOutputKeyClass(Text.class);
    job.setOutputValueClass(IntWritable.class);
    FileInputFormat.addInputPath(job, new Path(arguments[0], "input"));
    FileOutputFormat.setOutputPath(job, new Path(arguments[0], "output"));
    System.exit(job.waitForCompletion(true) ? 0 : 1);
  }

  /** Keeps creating the file {@code heartbeat} until the file {@code gate} exists. */
  public static class GatedMapper extends TokenCounterMapper {
    @Override
    protected void setup(Context context) throws IOException, InterruptedException {
      String directory = context.getConfiguration().get("gate.directory");
      while (!new File(directory, "gate").exists()) {
        new File(directory, "heartbeat").createNewFile();
        context.progress();
        Thread.sleep(500);
      }
    }
  }
}
