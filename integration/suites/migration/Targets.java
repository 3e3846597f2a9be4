import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** Measures a mirror's throughput beside MirrorMaker 2's, its memory, and the time that a promotion takes. */
final class Targets {
    private static final int RECORD_BYTES = 1024;
    private static final int WIDE_PARTITIONS = 1000;

    private final Testbed bed;
    private final Admin kafka;
    private boolean missed;

    private Targets(Testbed bed) throws Exception {
        this.bed = bed;
        kafka = bed.startKafka("", "");
    }

    public static void main(String[] arguments) throws Exception {
        var targets = new Targets(new Testbed(arguments));
        targets.throughputAndMemory();
        targets.promotion();
        System.exit(targets.missed ? 1 : 0);
    }

    private void result(boolean met, String format, Object... values) {
        missed |= !met;
        Testbed.report((met ? "met: " : "MISSED: ") + format, values);
    }

    /** Prints a line for perf/report/mirroring.py. */
    private static void figure(String measure, double value) {
        System.out.println("figure\t" + measure + "\t" + value);
    }

    private void fill(String topic, int partitions, long records) throws Exception {
        Testbed.createTopic(kafka, topic, partitions, Map.of());
        var value = new byte[RECORD_BYTES];
        new Random(1).nextBytes(value);
        try (var producer = Testbed.producer(bed.kafka, Map.of("batch.size", 64 << 10, "linger.ms", 20))) {
            for (long i = 0; i < records; i++) {
                producer.send(new ProducerRecord<>(topic, (int) (i % partitions), null, value));
            }
        }
        Testbed.check(Testbed.total(kafka, topic) == records, "Kafka did not accept every record");
    }

    /** Waits until a topic is copied. Returns MB/s from the first committed record on, which leaves out start-up. */
    private double copyRate(Admin goatq, String topic) throws Exception {
        long records = Testbed.total(kafka, topic);
        Testbed.until("copying has begun", () -> Testbed.total(goatq, topic) > 0);
        long first = Testbed.total(goatq, topic);
        double started = Testbed.now();
        Testbed.until(topic + " is copied", () -> Testbed.total(goatq, topic) >= records);
        return (records - first) * RECORD_BYTES / 1e6 / (Testbed.now() - started);
    }

    private double mirror(String topic) throws Exception {
        // The default tail cache grows with any load, which would hide the mirror's own memory.
        try (var goatq = bed.startGoatq("log.tail.cache.bytes=" + (64 << 20))) {
            bed.mirror("create", "m", "--source", bed.kafka, "--topics", topic);
            return copyRate(goatq, topic);
        }
    }

    private double mirrorMaker(String topic, String tuning) throws Exception {
        try (var goatq = bed.startGoatq("")) {
            var process = bed.spawnJava("mm2", "-XX:+UseG1GC", "org.apache.kafka.connect.mirror.MirrorMaker", """
                clusters=a,b
                a.bootstrap.servers=%s
                b.bootstrap.servers=%s
                a->b.enabled=true
                a->b.topics=%s
                tasks.max=3
                replication.factor=3
                replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
                offset-syncs.topic.replication.factor=1
                emit.heartbeats.enabled=false
                sync.topic.acls.enabled=false
                plugin.discovery=service_load
                """.formatted(bed.kafka, bed.goatq, topic) + tuning);
            double rate = copyRate(goatq, topic);
            process.destroyForcibly().waitFor();
            return rate;
        }
    }

    /** Returns the highest resident memory that any node has had, in MiB. */
    private long peakMemory() throws Exception {
        long peak = 0;
        for (var pid : bed.pids) {
            var status = Files.readString(Path.of("/proc/" + pid + "/status"));
            peak = Math.max(peak, Long.parseLong(status.split("VmHWM:")[1].trim().split(" ")[0]) >> 10);
        }
        return peak;
    }

    private void throughputAndMemory() throws Exception {
        fill("quarter", 12, bed.bytes / RECORD_BYTES / 4);
        fill("whole", 12, bed.bytes / RECORD_BYTES);
        bed.spawn("sync", "sync", "-f", bed.work.toString()).waitFor();
        mirror("quarter");
        long small = peakMemory();
        double rate = mirror("whole");
        long large = peakMemory();
        result(large <= small * 1.25, "peak memory %d MiB for a backlog of %d MiB, and %d MiB for %d MiB",
            small, bed.bytes >> 22, large, bed.bytes >> 20);
        double standard = mirrorMaker("whole", "");
        result(rate >= 2 * standard, "%.1f MB/s, %.1f times MirrorMaker 2's %.1f MB/s with its default producer",
            rate, rate / standard, standard);
        double tuned = mirrorMaker("whole", "b.producer.batch.size=524288\nb.producer.linger.ms=20\n");
        figure("MB/s", rate);
        figure("MB/s of MirrorMaker 2", standard);
        figure("MB/s of MirrorMaker 2, 512 KiB batches", tuned);
        figure("peak RSS MiB", large);
        figure("peak RSS MiB, a quarter of the backlog", small);
    }

    private void promotion() throws Exception {
        fill("wide", WIDE_PARTITIONS, WIDE_PARTITIONS);
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (int partition = 0; partition < WIDE_PARTITIONS; partition++) {
            offsets.put(new TopicPartition("wide", partition), new OffsetAndMetadata(1));
        }
        kafka.alterConsumerGroupOffsets("readers", offsets).all().get();
        mirror("wide");
        double started = Testbed.now();
        var promotion = bed.mirror("promote", "m");
        double seconds = Testbed.now() - started;
        Testbed.check(promotion.path("partitions").asInt() == WIDE_PARTITIONS, promotion);
        figure("s to promote 1,000 partitions", seconds);
        result(seconds <= 5, "promoted %d partitions in %.2f s", WIDE_PARTITIONS, seconds);
    }
}
