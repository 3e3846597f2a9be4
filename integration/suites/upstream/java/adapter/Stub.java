package adapter;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Map;
import java.util.function.Supplier;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.invocation.InvocationOnMock;
import org.mockito.stubbing.Answer;

/** Objects of the broker's classes with only a few methods. Any other call gets a NoSuchMethodError. */
public final class Stub {
    private Stub() {}

    /** Returns an object that has these methods, which ignore their arguments. */
    public static <T> T of(Class<T> type, Map<String, Supplier<?>> methods) {
        return answering(type, call -> {
            var method = methods.get(call.getMethod().getName());
            if (method == null) {
                throw missing(type, call);
            }
            return method.get();
        });
    }

    /** Returns an object that passes each call to the method of `view` with the same name and parameters. */
    public static <T> T of(Class<T> type, Object view) {
        return answering(type, call -> {
            var method = Arrays.stream(view.getClass().getDeclaredMethods())
                .filter(own -> own.getName().equals(call.getMethod().getName()))
                .filter(own -> Arrays.equals(own.getParameterTypes(), call.getMethod().getParameterTypes()))
                .findAny().orElseThrow(() -> missing(type, call));
            method.setAccessible(true);
            try {
                return method.invoke(view, call.getRawArguments());
            } catch (InvocationTargetException error) {
                throw error.getCause();
            }
        });
    }

    private static <T> T answering(Class<T> type, Answer<?> answer) {
        // A final class needs a Java agent, which is slow to start.
        var maker = Modifier.isFinal(type.getModifiers()) ? MockMakers.INLINE : MockMakers.SUBCLASS;
        return Mockito.mock(type, Mockito.withSettings().mockMaker(maker).stubOnly().defaultAnswer(
            call -> call.getMethod().getName().equals("toString") ? type.getSimpleName() : answer.answer(call)));
    }

    // Kafka's waits retry exceptions until their timeout, but not errors.
    private static Error missing(Class<?> type, InvocationOnMock call) {
        return new NoSuchMethodError(type.getName() + "." + call.getMethod().getName());
    }
}
