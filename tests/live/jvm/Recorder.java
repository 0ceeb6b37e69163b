import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/** Implements any callback interface by recording the calls. */
class Recorder {
  private record Callback(String name, Object[] arguments) {}

  private final List<Callback> pending = new ArrayList<>();
  private final List<String> history = new ArrayList<>();

  <T> T as(Class<T> type) {
    return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, (proxy, method, arguments) -> {
      record(method.getName(), arguments);
      return null;
    }));
  }

  synchronized void record(String name, Object[] arguments) {
    pending.add(new Callback(name, arguments));
    history.add(name);
    notifyAll();
  }

  synchronized int count(String name) {
    return (int) history.stream().filter(name::equals).count();
  }

  synchronized boolean isPending(String name, Object argument) {
    return pending.stream().anyMatch(callback -> callback.name.equals(name) && callback.arguments[1].equals(argument));
  }

  Object[] take(String name) throws InterruptedException {
    return take(name, arguments -> true);
  }

  /** Waits for a matching callback, and returns its arguments. The first argument is the driver. */
  synchronized Object[] take(String name, Predicate<Object[]> matches) throws InterruptedException {
    long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
    while (System.nanoTime() < deadline) {
      for (Callback callback : pending) {
        if (callback.name.equals(name) && matches.test(callback.arguments)) {
          pending.remove(callback);
          return callback.arguments;
        }
      }
      wait(1000);
    }
    throw new AssertionError("no matching " + name + " in " + pending.stream().map(it -> it.name + List.of(it.arguments)).toList());
  }
}
