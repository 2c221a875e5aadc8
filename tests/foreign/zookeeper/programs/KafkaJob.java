import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Executes lines of the form "create|write|read|delete TOPIC", and prints "done" after each. */
public class KafkaJob {
    static final String BROKER = "127.0.0.1:9092";
    static final int PARTITIONS = 3;
    static final List<Integer> MESSAGES = IntStream.range(0, 100).boxed().toList();
    static final Map<String, Object> SETTINGS = Map.of(
            "bootstrap.servers", BROKER, "request.timeout.ms", 100_000, "default.api.timeout.ms", 180_000);

    public static void main(String[] arguments) throws Exception {
        try (Admin admin = Admin.create(SETTINGS); Scanner input = new Scanner(System.in)) {
            while (input.hasNext()) {
                String command = input.next();
                String topic = input.next();
                switch (command) {
                    case "create" -> create(admin, topic);
                    case "write" -> write(topic);
                    case "read" -> read(topic);
                    case "delete" -> delete(admin, topic);
                    default -> throw new IllegalArgumentException(command);
                }
                System.out.println("done");
            }
        }
    }

    static void create(Admin admin, String topic) throws Exception {
        try {
            admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get();
        } catch (ExecutionException e) {
            // The broker repeats a request whose connection was lost, and may then find its own node.
            if (!(e.getCause() instanceof TopicExistsException)) {
                throw e;
            }
        }
    }

    static void write(String topic) throws Exception {
        try (var producer = new KafkaProducer<>(SETTINGS, new IntegerSerializer(), new IntegerSerializer())) {
            for (int message : MESSAGES) {
                producer.send(new ProducerRecord<>(topic, message % PARTITIONS, message, message)).get();
            }
        }
    }

    static void read(String topic) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", BROKER, "group.id", UUID.randomUUID().toString(), "auto.offset.reset", "earliest");
        List<Integer> received = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (received.size() < MESSAGES.size()) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> received.add(record.value()));
            }
        }
        if (!received.stream().sorted().toList().equals(MESSAGES)) {
            throw new AssertionError(topic + " contains " + received);
        }
    }

    static void delete(Admin admin, String topic) throws Exception {
        admin.deleteTopics(List.of(topic)).all().get();
        while (admin.listTopics().names().get().contains(topic)) {
            Thread.sleep(100);
        }
    }
}
