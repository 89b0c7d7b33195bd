// Prints cases for generated.py: schemas that Avro's library generates or parses, each with a value that it encoded.
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayOutputStream;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.reflect.*;
import org.apache.avro.util.RandomData;

public class AvroTool {
  enum State { NEW, PAID }

  static class Order {
    State state;
    short count;
    byte[] receipt;
    List<String> tags;
    Map<Integer, String> notes;
    @Nullable Order previous;
    @AvroDefault("0.5") double rate;
  }

  /** Reads a JSON list of further schemas. */
  public static void main(String[] arguments) throws Exception {
    var mapper = new ObjectMapper();
    var texts = new ArrayList<>(List.of(mapper.readValue(System.in, String[].class)));
    texts.add(SchemaBuilder.record("Built").namespace("shop").fields().optionalString("note").nullableLong("id", 1)
        .name("hash").type().fixed("Hash").size(4).fixedDefault(new byte[4]).endRecord().toString());
    texts.add(ReflectData.get().getSchema(Order.class).toString());
    var cases = new ArrayList<Object>();
    for (String text : texts) {
      Schema schema = new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false).parse(text);
      var out = new ByteArrayOutputStream();
      Object value = new RandomData(schema, 1, 1).iterator().next();
      new GenericDatumWriter<>(schema).write(value, EncoderFactory.get().directBinaryEncoder(out, null));
      cases.add(Map.of("text", text, "value", HexFormat.of().formatHex(out.toByteArray()), "is_new", acceptsAsNew(text)));
    }
    mapper.writeValue(System.out, cases);
  }

  /** As in Confluent's registry, which does not validate defaults unless it is configured to. */
  static boolean acceptsAsNew(String text) {
    try {
      new Schema.Parser().setValidateDefaults(false).parse(text);
      return true;
    } catch (AvroRuntimeException error) {
      return false;
    }
  }
}
