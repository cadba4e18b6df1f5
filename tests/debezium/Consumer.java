import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.StringReader;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;

/** Prints Debezium's events until its input ends. Each argument is a property, as in "name=value". */
public class Consumer {
    /** Like a remote sink, it takes time. A test can therefore stop it inside a large transaction. */
    private static void deliver(ChangeEvent<String, String> event) {
        if (event.value() != null) {
            System.out.println(event.value());
            LockSupport.parkNanos(500_000);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var properties = new Properties();
        properties.load(new StringReader(String.join("\n", arguments)));
        try (var engine = DebeziumEngine.create(Json.class).using(properties).notifying(Consumer::deliver).build()) {
            new Thread(() -> {
                engine.run();
                System.exit(0);
            }).start();
            System.in.readAllBytes();
        }
    }
}
