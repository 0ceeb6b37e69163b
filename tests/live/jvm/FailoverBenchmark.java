/** Prints the nanoseconds from each leader kill to the next offer. Arguments: the master and the number of kills. */
final class FailoverBenchmark {
  private static final long SETTLE_MILLISECONDS = 2000;

  public static void main(String[] arguments) throws Exception {
    var framework = new TestFramework().start(arguments[0], TestFramework.INFO);
    var offer = framework.offer();
    for (int kill = 0; kill < Integer.parseInt(arguments[1]); kill++) {
      Thread.sleep(SETTLE_MILLISECONDS);
      // The framework holds the whole cluster until the leader is dead, so only the new leader can make the next offer.
      long killed = Long.parseLong(Harness.request("kill_leader"));
      framework.driver.declineOffer(offer.getId(), TestFramework.NO_FILTER);
      framework.driver.reviveOffers();
      offer = framework.offer();
      System.out.print("sample " + (System.nanoTime() - killed) + "\n");
      Harness.request("recover");
    }
    framework.driver.stop();
  }
}
