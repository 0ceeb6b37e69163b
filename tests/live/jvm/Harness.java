import java.util.Objects;
import java.util.Scanner;
import java.util.concurrent.Callable;

/** Assertions, and fault requests to the scenario that started this JVM. */
final class Harness {
  private static final Scanner RESPONSES = new Scanner(System.in);

  static String request(String fault) {
    System.out.print("request " + fault + "\n");
    return RESPONSES.nextLine();
  }

  static void equal(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError("expected " + expected + ", got " + actual);
    }
  }

  static void contains(String part, Object text) {
    if (!String.valueOf(text).contains(part)) {
      throw new AssertionError("expected '" + part + "' in " + text);
    }
  }

  static void fails(Class<? extends Exception> type, String message, Callable<?> action) {
    try {
      action.call();
    } catch (Exception exception) {
      contains(message, exception);
      equal(type, exception.getClass());
      return;
    }
    throw new AssertionError("expected " + type);
  }
}
