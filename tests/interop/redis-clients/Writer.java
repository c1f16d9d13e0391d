// Usage: java Writer.java jedis|lettuce PORT... Prints each value that WAIT confirms.
import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisException;
import io.lettuce.core.RedisURI;
import java.util.List;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisSentinelPool;
import redis.clients.jedis.exceptions.JedisException;

public class Writer {
    static final String PASSWORD = System.getenv("REDISCLI_AUTH");

    static void jedis(List<Integer> ports) throws InterruptedException {
        var config = DefaultJedisClientConfig.builder().user("app").password(PASSWORD).build();
        var agents = ports.stream().map(port -> new HostAndPort("127.0.0.1", port)).collect(Collectors.toSet());
        var pool = new JedisSentinelPool("kv-0", agents, config, config);
        for (int i = 1; ; i++) {
            try (var shard = pool.getResource()) {
                shard.sadd("values", "jedis-" + i);
                shard.incr("__veena__");
                if (shard.waitReplicas(1, 1500) >= 1) System.out.println("jedis-" + i);
            } catch (JedisException e) {
                System.err.println(e);
            }
            Thread.sleep(20);
        }
    }

    static void lettuce(List<Integer> ports) throws InterruptedException {
        var uri = RedisURI.builder().withSentinelMasterId("kv-0").withAuthentication("app", PASSWORD.toCharArray());
        for (int port : ports) uri.withSentinel(RedisURI.Builder.redis("127.0.0.1", port)
                .withAuthentication("app", PASSWORD.toCharArray()).build());
        var client = RedisClient.create(uri.build());
        client.setOptions(ClientOptions.builder().autoReconnect(false).build());
        for (int i = 1; ; i++) {
            try (var connection = client.connect()) {
                for (; ; i++) {
                    connection.sync().sadd("values", "lettuce-" + i);
                    connection.sync().incr("__veena__");
                    if (connection.sync().waitForReplication(1, 5000) >= 1) System.out.println("lettuce-" + i);
                    Thread.sleep(20);
                }
            } catch (RedisException e) {
                System.err.println(e);
                Thread.sleep(100);
            }
        }
    }

    public static void main(String[] args) throws InterruptedException {
        var ports = List.of(args).stream().skip(1).map(Integer::valueOf).toList();
        if (args[0].equals("jedis")) jedis(ports);
        else lettuce(ports);
    }
}
