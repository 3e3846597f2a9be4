import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import adapter.CheapKeys;
import adapter.Cluster;
import adapter.TestHelpers;
import java.io.IOException;
import java.io.OutputStream;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Security;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Timer;
import java.util.TimerTask;
import java.util.stream.Stream;
import java.util.zip.ZipFile;
import kafka.server.QuorumTestHarness;
import org.apache.kafka.common.test.api.ClusterTemplate;
import org.apache.kafka.common.test.api.ClusterTest;
import org.apache.kafka.common.test.api.ClusterTests;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.slf4j.LoggerFactory;

/**
 * Finds and runs Kafka's tests that need a cluster. A test is a method, CLASS.METHOD, and can have several runs.
 *
 * <pre>
 * Runner list JAR...   prints the tests
 * Runner run FOLDER    runs each test in the file FOLDER/tests for which it can create FOLDER/TEST
 * </pre>
 *
 * FOLDER/TEST/runs gets a line for each run, with its name, outcome and error. FOLDER/TEST/done marks a finished test.
 * The program exits early if a test hangs or leaves clients running.
 */
public final class Runner implements TestExecutionListener {
    private static final long HUNG_MS = 300_000;
    private static final Map<String, String> JUNIT = Map.of(
        "junit.jupiter.extensions.autodetection.enabled", "true",
        "junit.jupiter.execution.timeout.default", "120 s",
        // Kafka's tests read their parameters from this name.
        "junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}");
    private static final Timer WATCHDOG = new Timer("watchdog", true);
    private static volatile OutputStream log = System.err;

    private final String test;
    private final Path folder;
    private TimerTask timeout;

    private Runner(String test, Path folder) {
        this.test = test;
        this.folder = folder;
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("list")) {
            for (var jar : List.of(arguments).subList(1, arguments.length)) {
                list(jar);
            }
        } else {
            runAll(Path.of(arguments[1]));
        }
        Runtime.getRuntime().halt(0);
    }

    private static void list(String path) throws IOException, ClassNotFoundException {
        try (var jar = new ZipFile(path)) {
            for (var entry : jar.stream().filter(file -> file.getName().endsWith("Test.class")).toList()) {
                var code = new String(jar.getInputStream(entry).readAllBytes(), UTF_8);
                var name = entry.getName().replace(".class", "").replace('/', '.');
                var type = Class.forName(name, false, Runner.class.getClassLoader());
                boolean hasCluster =
                    QuorumTestHarness.class.isAssignableFrom(type) || code.contains("KafkaClusterTestKit");
                if (!Modifier.isAbstract(type.getModifiers()) && (hasCluster || code.contains("ClusterInstance"))) {
                    tests(type).filter(method -> hasCluster || isClusterTest(method))
                        .map(method -> name + "." + method.getName()).distinct().forEach(System.out::println);
                }
            }
        }
    }

    private static Stream<Method> tests(Class<?> type) {
        return ReflectionSupport.streamMethods(
            type, method -> AnnotationSupport.isAnnotated(method, Testable.class), HierarchyTraversalMode.TOP_DOWN);
    }

    private static boolean isClusterTest(Method method) {
        return Stream.of(ClusterTest.class, ClusterTests.class, ClusterTemplate.class)
            .anyMatch(method::isAnnotationPresent);
    }

    private static void runAll(Path results) throws Exception {
        var output = new PrintStream(new OutputStream() {
            @Override
            public void write(int value) throws IOException {
                log.write(value);
            }

            @Override
            public void write(byte[] bytes, int offset, int length) throws IOException {
                log.write(bytes, offset, length);
            }
        }, true, UTF_8);
        System.setOut(output);
        System.setErr(output);
        Security.insertProviderAt(new CheapKeys.Installer(), 1);
        TestHelpers.install();
        // Binds the log to this stream before a test captures a tool's output.
        LoggerFactory.getLogger(Runner.class);
        for (var test : Files.readAllLines(results.resolve("tests"))) {
            try {
                new Runner(test, Files.createDirectory(results.resolve(test))).run();
            } catch (FileAlreadyExistsException taken) {
                continue;
            }
            if (Thread.getAllStackTraces().keySet().stream().anyMatch(Runner::isClient)) {
                return;
            }
        }
    }

    private static boolean isClient(Thread thread) {
        return thread.getName().matches("(kafka-.*thread|consumer_background|.*StreamThread).*");
    }

    private void run() throws Exception {
        int dot = test.lastIndexOf('.');
        var type = Class.forName(test.substring(0, dot), false, Runner.class.getClassLoader());
        var methods = tests(type).filter(method -> method.getName().equals(test.substring(dot + 1)))
            .map(method -> DiscoverySelectors.selectMethod(type, method)).toList();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(methods)
            .configurationParameters(JUNIT).build();
        var launcher = new Launcher(folder);
        Cluster.launcher = launcher::call;
        var before = log;
        try (var file = Files.newOutputStream(folder.resolve("test.log"))) {
            log = file;
            LauncherFactory.create().execute(request, this);
            Cluster.reset();
            log = before;
        }
        launcher.close();
        Files.createFile(folder.resolve("done"));
    }

    @Override
    public void executionStarted(TestIdentifier run) {
        if (run.isTest()) {
            System.err.println("== " + name(run) + ": " + run.getDisplayName());
            timeout = new TimerTask() {
                @Override
                public void run() {
                    Thread.getAllStackTraces()
                        .forEach((thread, stack) -> System.err.println(thread + Arrays.toString(stack)));
                    Runtime.getRuntime().halt(0);
                }
            };
            WATCHDOG.schedule(timeout, HUNG_MS);
        }
    }

    @Override
    public void executionSkipped(TestIdentifier run, String reason) {
        record(run, "skipped", reason);
    }

    @Override
    public void executionFinished(TestIdentifier run, TestExecutionResult result) {
        boolean hadNodes = false;
        if (run.isTest()) {
            hadNodes = Cluster.reset();
            timeout.cancel();
        }
        var error = result.getThrowable();
        error.ifPresent(Throwable::printStackTrace);
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            record(run, "failed", error.map(Runner::describe).orElse(""));
        } else if (run.isTest()) {
            record(run, error.isEmpty() && hadNodes ? "passed" : "skipped", error.map(Runner::describe).orElse(""));
        }
    }

    private static String describe(Throwable error) {
        return error + (error.getCause() == null ? "" : "; caused by " + describe(error.getCause()));
    }

    /** Adds the number of the run if the test has parameters or cluster configs. */
    private String name(TestIdentifier run) {
        var last = run.getUniqueIdObject().getLastSegment().getValue();
        return last.startsWith("#") ? test + "[" + last.substring(1) + "]" : test;
    }

    private void record(TestIdentifier run, String outcome, String error) {
        try {
            var line = String.join("\t", name(run), outcome, error.replaceAll("\\s+", " "));
            Files.writeString(folder.resolve("runs"), line + "\n", CREATE, APPEND);
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }
}
