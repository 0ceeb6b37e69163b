import java.io.IOException;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.lib.input.FileInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;

/** Submits a job that counts the words of `/input` into `/output`. Its mapper creates `/started`, and waits for `/finish`. */
public class WordCount {
    static class WaitingMapper extends TokenCounterMapper {
        @Override
        protected void setup(Context context) throws IOException, InterruptedException {
            var files = new Path("/").getFileSystem(context.getConfiguration());
            while (true) {
                try {
                    if (files.exists(new Path("/finish"))) {
                        return;
                    }
                    files.mkdirs(new Path("/started"));
                } catch (IOException error) {
                    System.err.println("cannot poll the NameNode: " + error);
                }
                context.progress();
                Thread.sleep(2000);
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        var job = Job.getInstance();
        job.setJarByClass(WordCount.class);
        job.setMapperClass(WaitingMapper.class);
        job.setReducerClass(IntSumReducer.class);
        job.setOutputKeyClass(Text.class);
        job.setOutputValueClass(IntWritable.class);
        FileInputFormat.addInputPath(job, new Path("/input"));
        FileOutputFormat.setOutputPath(job, new Path("/output"));
        job.submit();
    }
}
