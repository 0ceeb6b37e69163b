import java.util.List;
import org.apache.mesos.MesosNativeLibrary;
import org.apache.mesos.MesosSchedulerDriver;
import org.apache.mesos.Protos;
import org.apache.mesos.scheduler.Protos.OfferConstraints;
import org.apache.mesos.v1.Protos.*;
import org.apache.mesos.v1.scheduler.*;
import org.apache.mesos.v1.scheduler.Protos.Call;
import org.apache.mesos.v1.scheduler.Protos.Event;

/** Tests what old jars lack: V0Mesos, V1Mesos, multiple roles and framework updates. Argument: the master. */
final class NewApiTest extends Recorder {
  private static final Credential CREDENTIAL = Credential.newBuilder().setPrincipal("java").setSecret("secret").build();

  private final FrameworkInfo.Builder info =
      FrameworkInfo.newBuilder().setUser(System.getProperty("user.name")).setName("v1").setFailoverTimeout(3600);
  private Mesos mesos;

  public static void main(String[] arguments) throws Exception {
    String master = arguments[0];
    var v0 = new NewApiTest();
    v0.mesos = new V0Mesos(v0.as(Scheduler.class), v0.info.build(), master, CREDENTIAL);
    v0.subscribe();
    v0.runTaskThroughLeaderKill();
    v0.send(Call.newBuilder().setType(Call.Type.TEARDOWN));

    var v1 = new NewApiTest();
    v1.mesos = new V1Mesos(v1.as(Scheduler.class), master, CREDENTIAL);
    FrameworkID id = v1.subscribe();
    v1.runTaskThroughLeaderKill();
    v1.mesos.reconnect();
    v1.take("disconnected");
    Harness.equal(id, v1.subscribe());
    v1.send(Call.newBuilder().setType(Call.Type.TEARDOWN));
    v1.take("disconnected");

    Harness.fails(IllegalArgumentException.class, "invalid ZooKeeper URL", () -> new V1Mesos(v1.as(Scheduler.class), "zk://"));
    Harness.equal(0, MesosNativeLibrary.version().compareTo(new MesosNativeLibrary.Version(1, 11, 0)));
    keepsRolesWhenTheLeaderFreezes(master);
  }

  private FrameworkID subscribe() throws Exception {
    take("connected");
    send(Call.newBuilder().setType(Call.Type.SUBSCRIBE).setSubscribe(Call.Subscribe.newBuilder().setFrameworkInfo(info)));
    return info.setId(event(Event.Type.SUBSCRIBED).getSubscribed().getFrameworkId()).getId();
  }

  private void runTaskThroughLeaderKill() throws Exception {
    Offer offer = event(Event.Type.OFFERS).getOffers().getOffers(0);
    Harness.request("kill_leader");
    var task = TaskInfo.newBuilder().mergeFrom(TestFramework.command("v1", "true").buildPartial().toByteArray());
    var launch = Offer.Operation.newBuilder().setType(Offer.Operation.Type.LAUNCH);
    launch.getLaunchBuilder().addTaskInfos(task.setAgentId(offer.getAgentId()));
    send(Call.newBuilder().setType(Call.Type.ACCEPT).setAccept(Call.Accept.newBuilder().addOfferIds(offer.getId()).addOperations(launch)));
    TaskStatus status;
    do {
      status = event(Event.Type.UPDATE).getUpdate().getStatus();
      var acknowledge = Call.Acknowledge.newBuilder().setAgentId(offer.getAgentId()).setTaskId(task.getTaskId()).setUuid(status.getUuid());
      send(Call.newBuilder().setType(Call.Type.ACKNOWLEDGE).setAcknowledge(acknowledge));
    } while (status.getState() != TaskState.TASK_FINISHED);
    Harness.equal(0, count("disconnected"));
    Harness.request("recover");
  }

  private void send(Call.Builder call) {
    mesos.send((info.hasId() ? call.setFrameworkId(info.getId()) : call).build());
  }

  private Event event(Event.Type type) throws Exception {
    return (Event) take("received", arguments -> ((Event) arguments[1]).getType() == type)[1];
  }

  private static void keepsRolesWhenTheLeaderFreezes(String master) throws Exception {
    var info = TestFramework.INFO.toBuilder().addRoles("a");
    info.addCapabilitiesBuilder().setType(Protos.FrameworkInfo.Capability.Type.MULTI_ROLE);
    var framework = new TestFramework();
    var scheduler = framework.as(org.apache.mesos.Scheduler.class);
    var driver = new MesosSchedulerDriver(scheduler, info.build(), List.of("a"), master, false, TestFramework.credential("secret"));
    framework.driver = driver;
    driver.start();
    info.setId((Protos.FrameworkID) framework.take("registered")[1]).addRoles("b");
    driver.updateFramework(info.build(), List.of("a", "b"), OfferConstraints.getDefaultInstance());
    driver.suppressOffers();
    driver.suppressOffers(List.of("a"));
    driver.reviveOffers(List.of());

    // The connections of a frozen leader stay open. The unknown task shows when the driver has reached its successor.
    Harness.request("freeze_leader");
    var unknown = Protos.TaskStatus.newBuilder().setTaskId(TestFramework.id("unknown")).setState(Protos.TaskState.TASK_RUNNING);
    driver.reconcileTasks(List.of(unknown.setSlaveId(Protos.SlaveID.newBuilder().setValue("unknown")).build()));
    framework.update("unknown", Protos.TaskState.TASK_LOST);
    Harness.request("recover");
    Harness.equal(0, framework.count("resourceOffers"));
    driver.reviveOffers(List.of("b"));
    Protos.Offer offer = framework.offer();
    Harness.equal("b", offer.getAllocationInfo().getRole());

    var launch = Protos.Offer.Operation.newBuilder().setType(Protos.Offer.Operation.Type.LAUNCH);
    launch.getLaunchBuilder().addTaskInfos(TestFramework.command("explicit", "true").setSlaveId(offer.getSlaveId()));
    driver.acceptOffers(List.of(offer.getId()), List.of(launch.build()), TestFramework.NO_FILTER);
    for (var state : List.of(Protos.TaskState.TASK_STARTING, Protos.TaskState.TASK_RUNNING, Protos.TaskState.TASK_FINISHED)) {
      driver.acknowledgeStatusUpdate(framework.update("explicit", state));
    }
    driver.stop();
  }
}
