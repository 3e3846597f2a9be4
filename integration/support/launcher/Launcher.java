import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;

/** Asks the launcher, which the system property {@code launcher} names, for nodes. __main__.py has the requests. */
final class Launcher {
    private final Process process;

    Launcher(Path folder) throws IOException {
        process = new ProcessBuilder(System.getProperty("launcher"), folder.toString())
            .redirectError(Redirect.INHERIT).start();
    }

    /** Sends a request, which must succeed, and returns the response. Each line of a word becomes a word. */
    synchronized List<String> call(String... words) {
        try {
            var requests = process.outputWriter(UTF_8);
            requests.write(String.join("\t", Stream.of(words).flatMap(String::lines).toList()) + "\n");
            requests.flush();
            var response = List.of(String.valueOf(process.inputReader(UTF_8).readLine()).split("\t"));
            if (!response.get(0).equals("ok")) {
                throw new AssertionError("the launcher responded " + response);
            }
            return response.subList(1, response.size());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Ends the launcher and all its nodes. */
    void close() throws IOException, InterruptedException {
        process.getOutputStream().close();
        process.waitFor();
    }
}
