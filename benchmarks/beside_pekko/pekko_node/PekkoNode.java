import com.typesafe.config.ConfigFactory;
import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Function;
import java.util.stream.StreamSupport;
import org.apache.pekko.actor.AbstractActor;
import org.apache.pekko.actor.ActorRef;
import org.apache.pekko.actor.ActorSystem;
import org.apache.pekko.actor.Props;
import org.apache.pekko.cluster.Cluster;
import org.apache.pekko.cluster.MemberStatus;
import org.apache.pekko.cluster.ddata.DistributedData;
import org.apache.pekko.cluster.ddata.ORSet;
import org.apache.pekko.cluster.ddata.ORSetKey;
import org.apache.pekko.cluster.ddata.PNCounter;
import org.apache.pekko.cluster.ddata.PNCounterKey;
import org.apache.pekko.cluster.ddata.Replicator;
import org.apache.pekko.cluster.ddata.SelfUniqueAddress;
import org.apache.pekko.pattern.Patterns;

/**
 * One Pekko node and its client. It reads a command from each line of its input, and replies with a line of JSON.
 *
 * <p>The commands are the methods of `Node` in node.py. The process exits when a command fails or its input ends.
 */
public class PekkoNode {
  /** Longer than a round, so that the benchmark's own limit always comes first. */
  private static final Duration TIMEOUT = Duration.ofMinutes(10);

  private static final int READS_IN_FLIGHT = 1000;

  /** A load reports the median latency of this many of its last increments. */
  private static final int LATENCIES_MAX = 20_000;

  private final ActorSystem system;
  private final ActorRef replicator;
  private final SelfUniqueAddress self;
  private List<List<Long>> sightings = List.of();

  private PekkoNode(File settings) {
    system = ActorSystem.create("benchmarks", ConfigFactory.load(ConfigFactory.parseFile(settings)));
    replicator = DistributedData.get(system).replicator();
    self = DistributedData.get(system).selfUniqueAddress();
  }

  public static void main(String[] arguments) {
    PrintStream replies = System.out;
    System.setOut(System.err); // Pekko logs to standard output.
    try {
      var node = new PekkoNode(new File(arguments[0]));
      var commands = new BufferedReader(new InputStreamReader(System.in));
      for (String line = commands.readLine(); line != null; line = commands.readLine()) {
        replies.println(node.run(line.split(" ")));
      }
    } catch (Throwable error) {
      error.printStackTrace();
    }
    Runtime.getRuntime().halt(1);
  }

  /** Returns a number or a list, whose text is valid JSON. */
  private Object run(String[] words) {
    return switch (words[0]) {
      case "members" -> members();
      case "apply" -> apply(Load.parse(words));
      case "read" -> read(Arrays.asList(words).subList(1, words.length));
      case "increment" -> timed(increment(words[1], 1, level(words[2])));
      case "watch" -> watch(words[1]);
      case "sightings" -> sightings;
      case "fill_set" -> fillSet(words[1], Integer.parseInt(words[2]));
      case "add" -> timed(changeSet(words[1], set -> set.add(self, words[2])));
      case "elements" -> elements(words[1]);
      case "collect_garbage" -> collectGarbage();
      default -> throw new IllegalArgumentException("no command " + words[0]);
    };
  }

  private long members() {
    var state = Cluster.get(system).state();
    return StreamSupport.stream(state.getMembers().spliterator(), false)
        .filter(member -> member.status() == MemberStatus.up() && !state.getUnreachable().contains(member))
        .count();
  }

  private List<Long> apply(Load load) {
    var outcome = new CompletableFuture<List<Long>>();
    system.actorOf(Props.create(Writer.class, () -> new Writer(load, outcome)));
    return outcome.join();
  }

  private List<Long> read(List<String> keys) {
    var values = new ArrayList<Long>();
    for (int first = 0; first < keys.size(); first += READS_IN_FLIGHT) {
      var replies = keys.subList(first, Math.min(first + READS_IN_FLIGHT, keys.size())).stream()
          .map(key -> ask(new Replicator.Get<>(PNCounterKey.create(key), Replicator.readLocal())))
          .toList();
      for (var reply : replies) {
        values.add(reply.join() instanceof Replicator.GetSuccess<?> found ? valueOf(found.dataValue()) : 0);
      }
    }
    return values;
  }

  private int watch(String key) {
    var log = new CopyOnWriteArrayList<List<Long>>();
    sightings = log;
    var watcher = system.actorOf(Props.create(Watcher.class, () -> new Watcher(log)));
    replicator.tell(new Replicator.Subscribe<>(PNCounterKey.create(key), watcher), ActorRef.noSender());
    return 0;
  }

  private List<Long> fillSet(String key, int size) {
    return timed(changeSet(key, set -> {
      for (int number = 0; number < size; number++) {
        set = set.add(self, "element-" + number).resetDelta(); // Without a delta, the set travels once, as a whole.
      }
      return set;
    }));
  }

  private List<String> elements(String key) {
    var reply = ask(new Replicator.Get<>(ORSetKey.create(key), Replicator.readLocal())).join();
    if (reply instanceof Replicator.GetSuccess<?> found) {
      return ((ORSet<?>) found.dataValue()).getElements().stream().map(element -> "\"" + element + "\"").toList();
    }
    return List.of();
  }

  private static int collectGarbage() {
    System.gc();
    return 0;
  }

  /** The reply returns the time at which the request was made. */
  private Object increment(String key, long amount, Replicator.WriteConsistency level) {
    return new Replicator.Update<>(PNCounterKey.create(key), PNCounter.create(), level, Optional.of(System.nanoTime()),
        counter -> counter.increment(self, amount));
  }

  private static Object changeSet(String key, Function<ORSet<String>, ORSet<String>> change) {
    return new Replicator.Update<>(ORSetKey.<String>create(key), ORSet.<String>create(), level("local"), change);
  }

  private List<Long> timed(Object update) {
    long startNs = System.nanoTime();
    Object reply = ask(update).join();
    if (!(reply instanceof Replicator.UpdateSuccess)) {
      throw new IllegalStateException(reply.toString());
    }
    return List.of(startNs, System.nanoTime());
  }

  private CompletableFuture<Object> ask(Object request) {
    return Patterns.ask(replicator, request, TIMEOUT).toCompletableFuture();
  }

  private static Replicator.WriteConsistency level(String name) {
    return name.equals("all") ? new Replicator.WriteAll(Duration.ofSeconds(30)) : Replicator.writeLocal();
  }

  private static long valueOf(Object counter) {
    return ((PNCounter) counter).getValue().longValue();
  }

  /** See `Load` in node.py. */
  private record Load(
      String prefix, int keys, int amount, int inFlight, long countMax, long durationMs, String level) {
    static Load parse(String[] words) {
      return new Load(words[1], Integer.parseInt(words[2]), Integer.parseInt(words[3]), Integer.parseInt(words[4]),
          Long.parseLong(words[5]), Long.parseLong(words[6]), words[7]);
    }
  }

  /** Applies a load from an actor, which is the fastest way to call the replicator. */
  private class Writer extends AbstractActor {
    private final Load load;
    private final CompletableFuture<List<Long>> outcome;
    private final Replicator.WriteConsistency level;
    private final long[] latenciesNs = new long[LATENCIES_MAX];
    private final long startNs = System.nanoTime();
    private long sent;
    private long acknowledged;

    Writer(Load load, CompletableFuture<List<Long>> outcome) {
      this.load = load;
      this.outcome = outcome;
      level = level(load.level());
    }

    @Override
    public void preStart() {
      for (int lane = 0; lane < load.inFlight(); lane++) {
        sendNext();
      }
    }

    @Override
    public Receive createReceive() {
      return receiveBuilder()
          .match(Replicator.UpdateSuccess.class, this::onSuccess)
          .matchAny(other -> outcome.completeExceptionally(new IllegalStateException(other.toString())))
          .build();
    }

    private void sendNext() {
      boolean isInTime = sent == 0 || System.nanoTime() - startNs < load.durationMs() * 1_000_000;
      if (isInTime && sent < load.countMax()) {
        long number = sent++ % load.keys();
        replicator.tell(increment(load.prefix() + number, load.amount() + number % 7, level), getSelf());
      }
    }

    private void onSuccess(Replicator.UpdateSuccess<?> reply) {
      latenciesNs[(int) (acknowledged++ % LATENCIES_MAX)] = System.nanoTime() - (Long) reply.getRequest().get();
      sendNext();
      if (acknowledged == sent) {
        long elapsedNs = System.nanoTime() - startNs;
        long[] sorted = Arrays.stream(latenciesNs).limit(acknowledged).sorted().toArray();
        outcome.complete(List.of(acknowledged, elapsedNs, sorted[sorted.length / 2]));
        getContext().stop(getSelf());
      }
    }
  }

  private static class Watcher extends AbstractActor {
    private final List<List<Long>> log;

    Watcher(List<List<Long>> log) {
      this.log = log;
    }

    @Override
    public Receive createReceive() {
      return receiveBuilder()
          .match(Replicator.Changed.class, change -> log.add(List.of(valueOf(change.dataValue()), System.nanoTime())))
          .build();
    }
  }
}
