import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Serves the commands of controllers.lua on loopback. GET /NAME/1/2 responds when the command has finished. */
final class Commands {
    private static final long PATIENCE_S = 600;
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    interface Handler {
        Object run(String name, int[] args) throws Exception;
    }

    interface Task {
        void run(int number) throws Exception;
    }

    private Commands() {}

    static void serve(String port, Handler handler) throws IOException {
        var server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), Integer.parseInt(port)), 0);
        server.createContext("/", exchange -> respond(exchange, handler));
        server.setExecutor(THREADS);
        server.start();
    }

    private static void respond(HttpExchange exchange, Handler handler) throws IOException {
        String[] words = exchange.getRequestURI().getPath().split("/");
        int status = 200;
        Object result;
        try {
            result = handler.run(words[1], Arrays.stream(words).skip(2).mapToInt(Integer::parseInt).toArray());
        } catch (Exception e) {
            e.printStackTrace();
            status = 500;
            result = e;
        }
        byte[] body = (result + "\n").getBytes(StandardCharsets.UTF_8);
        exchange.sendResponseHeaders(status, body.length);
        exchange.getResponseBody().write(body);
        exchange.close();
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_S);
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new TimeoutException("timed out waiting for " + what);
            }
            Thread.sleep(5);
        }
    }

    /** Runs the task for all numbers at once, and waits for them. */
    static void each(int[] numbers, Task task) throws Exception {
        List<Future<?>> futures = new ArrayList<>();
        for (int number : numbers) {
            futures.add(THREADS.submit(() -> {
                task.run(number);
                return null;
            }));
        }
        for (Future<?> future : futures) {
            future.get();
        }
    }

    /** A failure of background work ends the process, so that it cannot pass for a slow controller. */
    static void spawn(Callable<?> work) {
        THREADS.execute(() -> {
            try {
                work.call();
            } catch (Exception e) {
                e.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
    }
}
