package strongroom;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.FileInputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.MessageDigest;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.Base64;
import java.util.HexFormat;
import java.util.TreeMap;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.hadoop.conf.Configuration;
import org.apache.parquet.crypto.KeyAccessDeniedException;
import org.apache.parquet.crypto.ParquetCryptoRuntimeException;
import org.apache.parquet.crypto.keytools.KmsClient;

/**
 * Wraps and unwraps the keys of Parquet files with a Strongroom cluster. See docs/integrations/parquet.md.
 *
 * <p>Reads the variables that {@code strongroom key allow --env-out} writes. It signs requests
 * itself, because Spark comes without an AWS SDK. It does not retry: a failed call fails the task.
 */
public final class StrongroomKmsClient implements KmsClient {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Duration TIMEOUT = Duration.ofSeconds(30);
    private static final DateTimeFormatter TIME =
            DateTimeFormatter.ofPattern("yyyyMMdd'T'HHmmss'Z'").withZone(ZoneOffset.UTC);

    private URI endpoint;
    private HttpClient http;

    @Override
    public void initialize(Configuration configuration, String id, String url, String token) {
        // The URL is ignored: it can come from the file that is being read.
        endpoint = URI.create(variable("AWS_ENDPOINT_URL_KMS"));
        try {
            http = HttpClient.newBuilder()
                    .version(HttpClient.Version.HTTP_1_1)
                    .sslContext(trusting(variable("AWS_CA_BUNDLE")))
                    .build();
        } catch (IOException | GeneralSecurityException error) {
            throw new ParquetCryptoRuntimeException("can't read AWS_CA_BUNDLE", error);
        }
    }

    @Override
    public String wrapKey(byte[] key, String name) {
        var parameters = JSON.createObjectNode().put("KeyId", "alias/" + name);
        return call("Encrypt", parameters.put("Plaintext", key)).get("CiphertextBlob").asText();
    }

    @Override
    public byte[] unwrapKey(String wrapped, String name) {
        // Without a KeyId, a file stays readable after its alias has moved to another key.
        var parameters = JSON.createObjectNode().put("CiphertextBlob", wrapped);
        return Base64.getDecoder().decode(call("Decrypt", parameters).get("Plaintext").asText());
    }

    private JsonNode call(String operation, ObjectNode parameters) {
        parameters.putObject("EncryptionContext").put("format", "parquet");
        try {
            var request = signedRequest(operation, parameters.toString());
            var response = http.send(request, HttpResponse.BodyHandlers.ofString());
            return switch (response.statusCode()) {
                case 200 -> JSON.readTree(response.body());
                case 400, 403 -> throw new KeyAccessDeniedException(response.body());
                default -> throw new IOException(response.statusCode() + " " + response.body());
            };
        } catch (IOException | GeneralSecurityException error) {
            throw new ParquetCryptoRuntimeException(operation + " failed at " + endpoint, error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new ParquetCryptoRuntimeException(operation + " was interrupted", error);
        }
    }

    /** Builds a request with AWS Signature Version 4. */
    private HttpRequest signedRequest(String operation, String body)
            throws GeneralSecurityException {
        String time = TIME.format(Instant.now());
        var headers = new TreeMap<String, String>();
        headers.put("content-type", "application/x-amz-json-1.1");
        headers.put("x-amz-date", time);
        headers.put("x-amz-target", "TrentService." + operation);
        var request = HttpRequest.newBuilder(endpoint).timeout(TIMEOUT);
        headers.forEach(request::header);
        // HttpClient sends this header itself, and leaves out the default port.
        headers.put("host", endpoint.getAuthority().replaceFirst(":443$", ""));

        String names = String.join(";", headers.keySet());
        var canonical = new StringBuilder("POST\n/\n\n");
        headers.forEach((name, value) -> canonical.append(name + ":" + value + "\n"));
        canonical.append("\n" + names + "\n" + sha256(body));

        String scope = time.substring(0, 8) + "/" + variable("AWS_REGION") + "/kms/aws4_request";
        byte[] key = ("AWS4" + variable("AWS_SECRET_ACCESS_KEY")).getBytes(UTF_8);
        for (String part : scope.split("/")) {
            key = hmac(key, part);
        }
        String text = String.join(
                "\n", "AWS4-HMAC-SHA256", time, scope, sha256(canonical.toString()));
        String signature = HexFormat.of().formatHex(hmac(key, text));
        String authorization = "AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s"
                .formatted(variable("AWS_ACCESS_KEY_ID"), scope, names, signature);
        request.header("authorization", authorization);
        return request.POST(HttpRequest.BodyPublishers.ofString(body)).build();
    }

    /** Trusts the CAs of a PEM file. The job's other connections keep Java's CAs. */
    private static SSLContext trusting(String path) throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var file = new FileInputStream(path)) {
            for (var ca : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
                store.setCertificateEntry("ca-" + store.size(), ca);
            }
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    private static String sha256(String text) throws GeneralSecurityException {
        byte[] digest = MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
        return HexFormat.of().formatHex(digest);
    }

    private static byte[] hmac(byte[] key, String text) throws GeneralSecurityException {
        var mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(key, "HmacSHA256"));
        return mac.doFinal(text.getBytes(UTF_8));
    }

    private static String variable(String name) {
        String value = System.getenv(name);
        if (value == null) {
            throw new ParquetCryptoRuntimeException(name + " is not set");
        }
        return value;
    }
}
