import static org.apache.mesos.Protos.Status.*;
import static org.apache.mesos.Protos.TaskState.*;

import com.google.protobuf.ByteString;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/** Tests the scheduler and executor drivers with any jar. Arguments: the test and the master. */
final class DriverTest {
  public static void main(String[] arguments) throws Exception {
    String master = arguments[1];
    switch (arguments[0]) {
      case "faults" -> {
        reportsErrors(master);
        survivesFaults(master);
        failsOver(master);
      }
      case "outage" -> reportsLongOutage(master);
      case "task" -> runsTask(master);
      default -> throw new IllegalArgumentException(arguments[0]);
    }
  }

  static void reportsErrors(String master) throws Exception {
    var callbacks = new Recorder();
    var invalid = new MesosSchedulerDriver(callbacks.as(Scheduler.class), TestFramework.INFO, "127.0.0.1:port");
    Harness.equal(DRIVER_NOT_STARTED, invalid.reviveOffers());
    Harness.equal(DRIVER_ABORTED, invalid.run());
    Harness.contains("invalid master", callbacks.take("error")[1]);
    Harness.fails(NullPointerException.class, "", () -> invalid.killTask(null));

    var wrong = TestFramework.credential("wrong");
    Harness.equal(DRIVER_ABORTED, new MesosSchedulerDriver(callbacks.as(Scheduler.class), TestFramework.INFO, master, wrong).run());
    Harness.equal("Master refused authentication", callbacks.take("error")[1]);

    Harness.equal(DRIVER_ABORTED, new MesosExecutorDriver(callbacks.as(Executor.class)).run());
    Harness.contains("MESOS_AGENT_ENDPOINT is not set", callbacks.take("error")[1]);

    var throwing = new TestFramework() {
      @Override
      void record(String name, Object[] arguments) {
        throw new IllegalStateException("thrown by the test");
      }
    }.start(master, TestFramework.INFO);
    Harness.equal(DRIVER_ABORTED, throwing.driver.join());
    Harness.equal(DRIVER_ABORTED, throwing.driver.stop());
  }

  static void survivesFaults(String master) throws Exception {
    var framework = new TestFramework().start(master, TestFramework.INFO);
    framework.launch(framework.offer(), TestFramework.task("long").setExecutor(TestExecutor.INFO));
    TaskStatus running = framework.update("long", TASK_RUNNING);
    // Framework messages are best effort.
    while (framework.count("frameworkMessage") == 0) {
      framework.driver.sendFrameworkMessage(running.getExecutorId(), running.getSlaveId(), "a\0b".getBytes());
      Thread.sleep(100);
    }
    Harness.equal("a\0b", new String((byte[]) framework.take("frameworkMessage")[3]));

    // An offer of the old leader is accepted while there is no leader.
    Offer held = framework.offer();
    Path trigger = Path.of("trigger").toAbsolutePath();
    Harness.request("kill_leader");
    framework.launch(held, TestFramework.task("short").setExecutor(TestExecutor.INFO).setData(ByteString.copyFromUtf8(trigger.toString())));
    framework.update("short", TASK_RUNNING);
    framework.driver.declineOffer(framework.offer().getId(), Filters.newBuilder().setRefuseSeconds(3600).build());

    // The executor sends an update while the agent is down.
    Harness.request("kill_agent");
    Files.createFile(trigger);
    while (Files.exists(trigger)) {
      Thread.sleep(20);
    }
    Harness.request("recover");
    framework.update("short", TASK_FINISHED);
    framework.driver.killTask(running.getTaskId());
    Harness.equal("1 registered, 1 reregistered, 2 launched", framework.update("long", TASK_KILLED).getMessage());

    framework.driver.requestResources(List.of(Request.getDefaultInstance()));
    framework.driver.reviveOffers();
    framework.launch(framework.offer(), TestFramework.task("exit").setExecutor(TestExecutor.INFO));
    framework.update("exit", TASK_FINISHED);
    Harness.equal(3 << 8, framework.take("executorLost")[3]);
    Harness.equal(List.of(1, 0, 0), List.of("registered", "reregistered", "disconnected").stream().map(framework::count).toList());
    Harness.fails(IllegalStateException.class, "implicit", () -> framework.driver.acknowledgeStatusUpdate(running));
    Harness.equal(DRIVER_STOPPED, framework.driver.stop());
    Harness.equal(DRIVER_STOPPED, framework.driver.join());
  }

  static void failsOver(String master) throws Exception {
    var info = TestFramework.INFO.toBuilder().setFailoverTimeout(3600);
    var first = new TestFramework().start(master, info.build());
    info.setId((FrameworkID) first.take("registered")[1]);
    first.launch(first.offer(), TestFramework.command("kept", "sleep 3600"));
    TaskStatus running = first.update("kept", TASK_RUNNING);
    first.driver.stop(true);

    var second = new TestFramework().start(master, info.build());
    second.take("registered");
    second.driver.reconcileTasks(List.of(running));
    second.update("kept", TASK_RUNNING);

    var third = new TestFramework().start(master, info.build());
    Harness.equal("Framework failed over", second.take("error")[1]);
    Harness.equal(DRIVER_ABORTED, second.driver.join());
    third.take("registered");
    third.driver.stop();
    Harness.contains("Framework has been removed", new TestFramework().start(master, info.build()).take("error")[1]);
  }

  static void reportsLongOutage(String master) throws Exception {
    var framework = new TestFramework().start(master, TestFramework.INFO);
    Offer offer = framework.offer();
    Harness.request("kill_masters");
    framework.take("disconnected");
    framework.launch(offer, TestFramework.command("dropped", "true"));
    Harness.equal(TaskStatus.Reason.REASON_MASTER_DISCONNECTED, framework.update("dropped", TASK_LOST).getReason());
    Harness.request("recover");
    framework.take("reregistered");
    framework.take("resourceOffers");
    framework.driver.stop();
  }

  static void runsTask(String master) throws Exception {
    var framework = new TestFramework().start(master, TestFramework.INFO);
    framework.launch(framework.offer(), TestFramework.task("exit").setExecutor(TestExecutor.INFO));
    framework.update("exit", TASK_FINISHED);
    framework.driver.stop();
  }
}
