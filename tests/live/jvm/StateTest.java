import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import org.apache.mesos.Log;
import org.apache.mesos.state.*;

/** Tests ZooKeeperState and the unsupported classes. Arguments: the server, and a znode with the variable "existing". */
final class StateTest {
  public static void main(String[] arguments) throws Exception {
    String server = arguments[0];
    String znode = arguments[1];
    State state = new ZooKeeperState(server, 30, SECONDS, znode + "/");
    comparesAndSwaps(state);

    State owner = new ZooKeeperState(server, 30, SECONDS, znode + "-private/a", "digest", "user:secret".getBytes());
    State anonymous = new ZooKeeperState(server, 30, SECONDS, znode + "-private/a");
    owner.store(owner.fetch("x").get()).get();
    Variable readable = anonymous.fetch("x").get();
    Harness.fails(ExecutionException.class, "not authorized", () -> anonymous.store(readable).get());

    survivesOutage(state);
    var unsupported = UnsupportedOperationException.class;
    Harness.fails(unsupported, "mesos.Log.", () -> new Log(1, "log", Set.of()));
    Harness.fails(unsupported, "mesos.Log.", () -> new Log(1, "log", server, 1, SECONDS, "/log"));
    Harness.fails(unsupported, "LogState", () -> new LogState(server, 1, SECONDS, "/log", 1, "log"));
    Harness.fails(unsupported, "LevelDBState", () -> new LevelDBState("db"));
  }

  static void comparesAndSwaps(State state) throws Exception {
    Variable old = state.fetch("existing").get();
    Harness.equal("old", new String(old.value()));
    Variable stored = state.store(old.mutate("new".getBytes())).get(120, SECONDS);
    Harness.equal("new", new String(stored.value()));
    Harness.equal(null, state.store(old.mutate("stale".getBytes())).get());
    Harness.equal(false, state.expunge(old).get());
    Harness.fails(ExecutionException.class, "1 MiB", () -> state.store(stored.mutate(new byte[1 << 20])).get());
    Harness.fails(ExecutionException.class, "cannot get", () -> state.fetch("a//b").get());

    Variable absent = state.fetch("absent").get();
    Harness.equal(0, absent.value().length);
    Variable large = state.store(absent.mutate(new byte[1_048_000])).get();
    var names = new ArrayList<String>();
    state.names().get().forEachRemaining(names::add);
    Harness.equal(List.of("absent", "existing"), names);
    Harness.equal(true, state.expunge(large).get());
    Harness.equal(false, state.expunge(large).get());
  }

  static void survivesOutage(State state) throws Exception {
    Harness.request("kill_zookeeper");
    var pending = state.fetch("existing");
    var cancelled = state.names();
    Harness.fails(TimeoutException.class, "", () -> pending.get(50, MILLISECONDS));
    Harness.equal(List.of(false, true, true), List.of(pending.isDone(), cancelled.cancel(true), cancelled.isCancelled()));
    Harness.fails(CancellationException.class, "", cancelled::get);
    Harness.request("recover");
    Harness.equal("new", new String(pending.get().value()));
  }
}
