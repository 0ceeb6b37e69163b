import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes each number on stdin with Kafka's default client settings. For "read", prints the stored numbers. A response is one line. */
public class KafkaClient {
    private static final String TOPIC = "ledger";

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        var input = new BufferedReader(new InputStreamReader(System.in));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (String line; (line = input.readLine()) != null; ) {
                try {
                    var result = line.equals("read") ? read(settings) : producer.send(new ProducerRecord<>(TOPIC, line, line)).get();
                    System.out.println("ok " + result);
                } catch (ExecutionException | KafkaException error) {
                    System.out.println("error " + error.toString().replace('\n', ' '));
                }
            }
        }
    }

    private static String read(Map<String, Object> settings) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> all = consumer.partitionsFor(TOPIC).stream().map(it -> new TopicPartition(TOPIC, it.partition())).toList();
            consumer.assign(all);
            consumer.seekToBeginning(all);
            var ends = consumer.endOffsets(all);
            var numbers = new StringBuilder();
            while (all.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                consumer.poll(Duration.ofSeconds(1)).forEach(it -> numbers.append(it.value()).append(' '));
            }
            return numbers.toString();
        }
    }
}
