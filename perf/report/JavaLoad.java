import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces with the Java client at its defaults. One JVM serves all runs, so that the client stays compiled.
 *
 * <p>Each input line starts a run:
 *
 * <ul>
 *   <li>"produce BOOTSTRAP TOPIC RECORDS RECORDS_PER_TRANSACTION", with 0 for no transactions.
 *   <li>"offer BOOTSTRAP TOPIC PRODUCERS KEYED RECORDS_PER_SECOND" runs until the line "stop". Meanwhile, the line
 *       "count" prints the number of acknowledged records.
 * </ul>
 *
 * <p>The program prints "started" once the producers are ready, and "done" once the broker has acknowledged every
 * record. It exits on any error.
 */
public final class JavaLoad {
    private static final Scanner INPUT = new Scanner(System.in);
    private static final AtomicLong ACKNOWLEDGED = new AtomicLong();
    private static volatile boolean offering;

    private JavaLoad() {}

    public static void main(String[] args) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        while (INPUT.hasNext()) {
            String command = INPUT.next();
            switch (command) {
                case "produce" -> produce(INPUT.next(), INPUT.next(), INPUT.nextInt(), INPUT.nextInt());
                case "offer" -> offer(
                        INPUT.next(), INPUT.next(), INPUT.nextInt(), INPUT.nextBoolean(), INPUT.nextInt());
                default -> throw new IllegalArgumentException("unknown command " + command);
            }
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }

    private static void offer(String bootstrap, String topic, int producers, boolean keyed, int rate)
            throws InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        var threads = new ArrayList<Thread>();
        for (int index = 0; index < producers; index++) {
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producer.partitionsFor(topic);
            var random = new Random(index);
            threads.add(new Thread(() -> sendAtRate(producer, topic, keyed, rate / producers, random)));
        }
        ACKNOWLEDGED.set(0);
        offering = true;
        threads.forEach(Thread::start);
        System.out.println("started");
        while (INPUT.next().equals("count")) {
            System.out.println(ACKNOWLEDGED.get());
        }
        offering = false;
        for (var thread : threads) {
            thread.join();
        }
        System.out.println("done");
    }

    private static void sendAtRate(
            KafkaProducer<byte[], byte[]> producer, String topic, boolean keyed, int rate, Random random) {
        var value = new byte[1024];
        random.nextBytes(value);
        try (producer) {
            for (long due = System.nanoTime(); offering; due += 1_000_000_000L / rate) {
                while (System.nanoTime() < due) {
                    // Shorter sleeps would take CPU time from the broker.
                    LockSupport.parkNanos(1_000_000);
                }
                byte[] key = keyed ? ByteBuffer.allocate(Long.BYTES).putLong(random.nextLong()).array() : null;
                producer.send(new ProducerRecord<>(topic, key, value), (metadata, error) -> {
                    if (error != null) {
                        fail(error);
                    }
                    ACKNOWLEDGED.incrementAndGet();
                });
            }
        }
    }

    private static void produce(String bootstrap, String topic, int records, int perTransaction) {
        boolean transactional = perTransaction > 0;
        var config = new Properties();
        config.putAll(Map.of("bootstrap.servers", bootstrap, "delivery.timeout.ms", 40_000));
        if (transactional) {
            config.put("transactional.id", topic);
        }
        var value = new byte[1024];
        new Random(1).nextBytes(value);
        var failure = new AtomicReference<Exception>();
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            int partitions = producer.partitionsFor(topic).size();
            if (transactional) {
                producer.initTransactions();
            }
            System.out.println("started");
            for (int index = 0; index < records && failure.get() == null; index++) {
                if (transactional && index % perTransaction == 0) {
                    producer.beginTransaction();
                }
                var record = new ProducerRecord<byte[], byte[]>(
                        topic, transactional ? index % partitions : null, null, value);
                producer.send(record, (metadata, error) -> failure.compareAndSet(null, error));
                if (transactional && (index + 1) % perTransaction == 0) {
                    producer.commitTransaction();
                }
            }
            producer.flush();
            if (failure.get() != null) {
                throw new IllegalStateException(failure.get());
            }
            System.out.println("done");
        }
    }
}
