import org.apache.aurora.codec.ThriftBinaryCodec;
import org.apache.aurora.gen.AssignedTask;
import org.apache.mesos.Executor;
import org.apache.mesos.ExecutorDriver;
import org.apache.mesos.MesosExecutorDriver;
import org.apache.mesos.Protos;

/** A stand-in for Thermos: runs the executor data of one Aurora task as a shell command. */
public class AuroraExecutor implements Executor {
  private Process process;
  private volatile boolean killed;

  public static void main(String[] arguments) {
    System.exit(new MesosExecutorDriver(new AuroraExecutor()).run() == Protos.Status.DRIVER_STOPPED ? 0 : 1);
  }

  @Override
  public void launchTask(ExecutorDriver driver, Protos.TaskInfo task) {
    try {
      AssignedTask assigned = ThriftBinaryCodec.decode(AssignedTask.class, task.getData().toByteArray());
      ProcessBuilder builder = new ProcessBuilder("sh", "-c", assigned.getTask().getExecutorConfig().getData());
      builder.environment().put("INSTANCE", Integer.toString(assigned.getInstanceId()));
      process = builder.inheritIO().start();
    } catch (Exception error) {
      throw new IllegalStateException("cannot launch the task", error);
    }
    report(driver, task, Protos.TaskState.TASK_RUNNING);
    new Thread(() -> reportExit(driver, task)).start();
  }

  private void reportExit(ExecutorDriver driver, Protos.TaskInfo task) {
    try {
      Protos.TaskState state = process.waitFor() == 0 ? Protos.TaskState.TASK_FINISHED : Protos.TaskState.TASK_FAILED;
      report(driver, task, killed ? Protos.TaskState.TASK_KILLED : state);
      driver.stop();
    } catch (InterruptedException error) {
      driver.abort();
    }
  }

  private static void report(ExecutorDriver driver, Protos.TaskInfo task, Protos.TaskState state) {
    driver.sendStatusUpdate(Protos.TaskStatus.newBuilder().setTaskId(task.getTaskId()).setState(state).build());
  }

  @Override
  public void killTask(ExecutorDriver driver, Protos.TaskID task) {
    killed = true;
    process.destroy();
  }

  @Override
  public void error(ExecutorDriver driver, String message) {
    System.err.println(message);
  }

  @Override
  public void registered(ExecutorDriver driver, Protos.ExecutorInfo executor, Protos.FrameworkInfo framework, Protos.SlaveInfo agent) {}

  @Override
  public void reregistered(ExecutorDriver driver, Protos.SlaveInfo agent) {}

  @Override
  public void disconnected(ExecutorDriver driver) {}

  @Override
  public void frameworkMessage(ExecutorDriver driver, byte[] data) {}

  @Override
  public void shutdown(ExecutorDriver driver) {}
}
