package adapter;

import static net.bytebuddy.matcher.ElementMatchers.named;

import java.lang.invoke.MethodHandles;
import kafka.api.IntegrationTestHarness;
import kafka.server.KafkaConfig;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.dynamic.scaffold.MethodGraph;
import net.bytebuddy.dynamic.scaffold.TypeValidation;
import net.bytebuddy.implementation.FixedValue;
import net.bytebuddy.implementation.MethodCall;
import net.bytebuddy.implementation.StubMethod;
import net.bytebuddy.pool.TypePool;
import org.apache.kafka.server.ProcessRole;

/** Replaces the helper methods that would end some of Kafka's tests before they check anything. */
public final class TestHelpers {
    private static final String METRIC = "kafka_controller_controllerstats_uncleanleaderelections_total";

    private TestHelpers() {}

    /** Must run before the tests' classes are loaded. */
    public static void install() throws ReflectiveOperationException {
        define(IntegrationTestHarness.class, "PlaintextAdminIntegrationTest");
        define(KafkaConfig.class, "GroupCoordinatorBaseRequestTest");
        define(ProcessRole.class, "UncleanLeaderElectionTest");
    }

    /** Returns how many unclean elections the running controllers have counted. */
    public static long uncleanElections() {
        return Cluster.allNodes().stream().filter(Node::isServing)
            .filter(node -> node.config().processRoles().contains(ProcessRole.ControllerRole))
            .mapToLong(node -> node.metric(METRIC)).sum();
    }

    private static void define(Class<?> inSamePackage, String name) throws ReflectiveOperationException {
        var type = TypePool.Default.ofSystemLoader().describe(inSamePackage.getPackageName() + "." + name).resolve();
        var code = new ByteBuddy().with(TypeValidation.DISABLED).with(MethodGraph.Compiler.ForDeclaredMethods.INSTANCE)
            .redefine(type, ClassFileLocator.ForClassLoader.ofSystemLoader())
            // The default version would be 6, which Kafka has not released.
            .method(named("initProducerId$default$5")).intercept(FixedValue.value((short) 5))
            // With the tests' min.insync.replicas=1, goatQ elects as Kafka does without eligible leader replicas.
            .method(named("disableEligibleLeaderReplicas")).intercept(StubMethod.INSTANCE)
            .method(named("getLeaderElectionCount"))
            .intercept(MethodCall.invoke(TestHelpers.class.getMethod("uncleanElections")))
            .make().getBytes();
        MethodHandles.privateLookupIn(inSamePackage, MethodHandles.lookup()).defineClass(code);
    }
}
