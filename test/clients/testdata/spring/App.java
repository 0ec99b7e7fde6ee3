package limiters;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.gateway.filter.ratelimit.KeyResolver;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisCallback;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.core.script.RedisScript;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.*;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Spring Cloud Gateway, and the usual counters on Spring Data Redis. Each allows two requests an hour. */
@SpringBootApplication
@RestController
public class App {
    static final RedisScript<Long> COUNT = RedisScript.of(
        "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 3600) end return n",
        Long.class);

    final Map<String, Function<String, Long>> counters = new HashMap<>();

    public static void main(String[] args) { SpringApplication.run(App.class, args); }

    App(LettuceConnectionFactory lettuce) {
        var jedis = new JedisConnectionFactory(lettuce.getStandaloneConfiguration());
        jedis.afterPropertiesSet();
        addCounters("lettuce", new StringRedisTemplate(lettuce));
        addCounters("jedis", new StringRedisTemplate(jedis));
    }

    void addCounters(String driver, StringRedisTemplate redis) {
        counters.put(driver + "-incr", key -> {
            long n = redis.opsForValue().increment(key);
            if (n == 1) redis.expire(key, Duration.ofHours(1));
            return n;
        });
        counters.put(driver + "-script", key -> redis.execute(COUNT, List.of(key)));
        counters.put(driver + "-multi", key -> redis.execute((RedisCallback<Long>) c -> {
            c.multi();
            c.stringCommands().incr(key.getBytes());
            c.keyCommands().expire(key.getBytes(), 3600);
            return (Long) c.exec().get(0);
        }));
    }

    @Bean
    static KeyResolver user() { return exchange -> Mono.just(exchange.getRequest().getHeaders().getFirst("X-User")); }

    @GetMapping("/ok")
    void ok() {}

    @GetMapping("/{counter:.+-.+}/*/3600")
    Mono<ResponseEntity<Void>> count(@PathVariable String counter, @RequestHeader("X-User") String user) {
        return Mono.fromCallable(() -> counters.get(counter).apply(user))
            .subscribeOn(Schedulers.boundedElastic())
            .map(n -> ResponseEntity.status(n <= 2 ? 200 : 429).build());
    }
}
