import java.io.IOException;
import java.io.StringReader;
import java.nio.charset.StandardCharsets;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Properties;
import java.util.StringJoiner;

/** Reads files that zero bytes separate, and prints a line for each: a JSON object, or "!" and a message. */
class ReadProperties {
    public static void main(String[] arguments) throws IOException {
        StringBuilder out = new StringBuilder();
        for (String file : new String(System.in.readAllBytes(), StandardCharsets.UTF_8).split("\0", -1)) {
            try {
                out.append(read(file)).append('\n');
            } catch (IllegalArgumentException error) {
                out.append('!').append(error.getMessage()).append('\n');
            }
        }
        System.out.print(out);
    }

    static String read(String file) throws IOException {
        Map<Object, Object> ordered = new LinkedHashMap<>();
        new Properties() {
            @Override
            public Object put(Object name, Object value) {
                return ordered.put(name, value);
            }
        }.load(new StringReader(file));
        StringJoiner json = new StringJoiner(",", "{", "}");
        ordered.forEach((name, value) -> json.add(quote(name) + ":" + quote(value)));
        return json.toString();
    }

    static String quote(Object text) {
        if (!StandardCharsets.UTF_8.newEncoder().canEncode(text.toString())) {
            throw new IllegalArgumentException("half of a surrogate pair");
        }
        StringBuilder json = new StringBuilder("\"");
        for (char unit : text.toString().toCharArray()) {
            json.append("\\u").append(Integer.toHexString(0x10000 | unit).substring(1));
        }
        return json.append('"').toString();
    }
}
