import java.util.List;
import org.apache.mesos.MesosSchedulerDriver;
import org.apache.mesos.Protos.*;
import org.apache.mesos.Scheduler;

/** A driver without a credential runs a task in an image. The arguments are the masters and the framework's name. */
final class MemberTest {
  public static void main(String[] arguments) throws Exception {
    var framework = new TestFramework();
    var info = TestFramework.INFO.toBuilder().setName(arguments[1]).build();
    framework.driver = new MesosSchedulerDriver(framework.as(Scheduler.class), info, arguments[0]);
    Harness.equal(Status.DRIVER_RUNNING, framework.driver.start());
    var offer = (Offer) ((List<?>) framework.take("resourceOffers")[1]).get(0);
    var image = ContainerInfo.DockerInfo.newBuilder().setImage("plain");
    var container = ContainerInfo.newBuilder().setType(ContainerInfo.Type.DOCKER).setDocker(image);
    framework.launch(offer, TestFramework.command("confined", "grep 'Seccomp:.2' /proc/self/status").setContainer(container));
    framework.update("confined", TaskState.TASK_FINISHED);
    Harness.equal(Status.DRIVER_STOPPED, framework.driver.stop());
    System.out.print("finished\n");
  }
}
