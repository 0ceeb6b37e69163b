import com.google.protobuf.ByteString;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.mesos.MesosSchedulerDriver;
import org.apache.mesos.Protos.*;
import org.apache.mesos.Scheduler;

/** A scheduler that a test drives step by step. */
class TestFramework extends Recorder {
  static final Filters NO_FILTER = Filters.newBuilder().setRefuseSeconds(0).build();
  static final FrameworkInfo INFO = FrameworkInfo.newBuilder().setUser("").setName("java").setCheckpoint(true).build();

  MesosSchedulerDriver driver;
  private final Set<OfferID> offered = new HashSet<>();

  TestFramework start(String master, FrameworkInfo info) {
    driver = new MesosSchedulerDriver(as(Scheduler.class), info, master, credential("secret"));
    Harness.equal(Status.DRIVER_RUNNING, driver.start());
    return this;
  }

  /** The secret is bytes in old jars and a string in new ones. */
  static Credential credential(String secret) {
    var field = Credential.getDescriptor().findFieldByName("secret");
    Object value = field.getType().name().equals("BYTES") ? ByteString.copyFromUtf8(secret) : secret;
    return Credential.newBuilder().setPrincipal("java").setField(field, value).build();
  }

  /** Returns the next offer that fits a task. Fails on an offer that was delivered before. */
  Offer offer() throws InterruptedException {
    Offer found = null;
    while (found == null) {
      for (Object item : (List<?>) take("resourceOffers")[1]) {
        Offer offer = (Offer) item;
        if (isPending("offerRescinded", offer.getId())) {
          continue;
        }
        Harness.equal(true, offered.add(offer.getId()));
        if (found == null && offer.getResourcesList().stream().anyMatch(it -> it.getName().equals("ports"))) {
          found = offer;
        } else {
          driver.declineOffer(offer.getId(), NO_FILTER);
        }
      }
    }
    return found;
  }

  void launch(Offer offer, TaskInfo.Builder task) {
    driver.launchTasks(List.of(offer.getId()), List.of(task.setSlaveId(offer.getSlaveId()).build()), NO_FILTER);
  }

  TaskStatus update(String task, TaskState state) throws InterruptedException {
    return (TaskStatus) take("statusUpdate", arguments -> {
      TaskStatus status = (TaskStatus) arguments[1];
      return status.getTaskId().equals(id(task)) && status.getState() == state;
    })[1];
  }

  static TaskID id(String task) {
    return TaskID.newBuilder().setValue(task).build();
  }

  static TaskInfo.Builder task(String name) {
    return TaskInfo.newBuilder().setName(name).setTaskId(id(name)).addResources(scalar("cpus", 0.1)).addResources(scalar("mem", 256));
  }

  static TaskInfo.Builder command(String name, String command) {
    return task(name).setCommand(CommandInfo.newBuilder().setValue(command));
  }

  private static Resource.Builder scalar(String name, double value) {
    return Resource.newBuilder().setName(name).setType(Value.Type.SCALAR).setScalar(Value.Scalar.newBuilder().setValue(value));
  }
}
