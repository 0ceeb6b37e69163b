import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.mesos.Executor;
import org.apache.mesos.ExecutorDriver;
import org.apache.mesos.MesosExecutorDriver;
import org.apache.mesos.Protos.*;

/** Echoes messages. Tasks run until they are killed or the file in their data exists; the task "exit" ends the process. */
final class TestExecutor extends Recorder {
  static final ExecutorInfo INFO = ExecutorInfo.newBuilder()
      .setExecutorId(ExecutorID.newBuilder().setValue("java"))
      .setCommand(CommandInfo.newBuilder().setValue(String.format("exec '%s/bin/java' -XX:TieredStopAtLevel=1 -cp '%s' TestExecutor",
          System.getProperty("java.home"), System.getProperty("java.class.path"))))
      .build();

  private final ExecutorDriver driver = new MesosExecutorDriver(as(Executor.class));

  public static void main(String[] arguments) {
    new TestExecutor().driver.run();
  }

  @Override
  void record(String name, Object[] arguments) {
    super.record(name, arguments);
    switch (name) {
      case "launchTask" -> launch((TaskInfo) arguments[1]);
      case "killTask" -> update((TaskID) arguments[1], TaskState.TASK_KILLED);
      case "frameworkMessage" -> driver.sendFrameworkMessage((byte[]) arguments[1]);
      case "shutdown" -> driver.stop();
      default -> {}
    }
  }

  private void launch(TaskInfo task) {
    update(task.getTaskId(), TaskState.TASK_RUNNING);
    if (task.getName().equals("exit")) {
      update(task.getTaskId(), TaskState.TASK_FINISHED);
      System.exit(3);
    }
    if (task.hasData()) {
      new Thread(() -> finishOn(Path.of(task.getData().toStringUtf8()), task.getTaskId())).start();
    }
  }

  private void finishOn(Path trigger, TaskID task) {
    try {
      while (!Files.exists(trigger)) {
        Thread.sleep(20);
      }
      update(task, TaskState.TASK_FINISHED);
      Files.delete(trigger);
    } catch (Exception exception) {
      throw new AssertionError(exception);
    }
  }

  private void update(TaskID task, TaskState state) {
    String counts = count("registered") + " registered, " + count("reregistered") + " reregistered, " + count("launchTask") + " launched";
    driver.sendStatusUpdate(TaskStatus.newBuilder().setTaskId(task).setState(state).setMessage(counts).build());
  }
}
