import java.net.URI;
import java.util.List;
import java.util.Map;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.Message;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;
import software.amazon.awssdk.services.sqs.model.QueueDoesNotExistException;
import software.amazon.awssdk.services.sqs.model.SqsException;

/** The SQS round trip of ../../README.md with the AWS SDK for Java, which checks the MD5 digests itself. */
public class RoundTrip {
    static final String BODY = "Zo\u00eb \"<&>\" \ud83d\udc10";
    static final Map<String, MessageAttributeValue> ATTRIBUTES = Map.of(
            "count", MessageAttributeValue.builder().dataType("Number").stringValue("7").build(),
            "bytes", MessageAttributeValue.builder()
                    .dataType("Binary")
                    .binaryValue(SdkBytes.fromByteArray(new byte[] {0, -1}))
                    .build());

    static void roundTrip(SqsClient sqs, String queue) {
        String url = sqs.createQueue(request -> request.queueName(queue)).queueUrl();
        sqs.sendMessage(request -> request.queueUrl(url).messageBody(BODY).messageAttributes(ATTRIBUTES));
        List<Message> messages = sqs
                .receiveMessage(request -> request.queueUrl(url).waitTimeSeconds(20).messageAttributeNames("All"))
                .messages();
        Message message = messages.get(0);
        if (!message.body().equals(BODY) || !message.messageAttributes().equals(ATTRIBUTES)) {
            throw new AssertionError("received " + message);
        }
        sqs.deleteMessage(request -> request.queueUrl(url).receiptHandle(message.receiptHandle()));
        try {
            sqs.getQueueUrl(request -> request.queueName(queue + "-missing"));
            throw new AssertionError("found a queue that does not exist");
        } catch (QueueDoesNotExistException expected) {
            // The SDK has recognized the error's type.
        }
    }

    static SqsClient connect(String endpoint, String key) {
        String[] idAndSecret = key.split(":", 2);
        AwsBasicCredentials credentials = AwsBasicCredentials.create(idAndSecret[0], idAndSecret[1]);
        return SqsClient.builder()
                .endpointOverride(URI.create(endpoint))
                .region(Region.US_EAST_1)
                .credentialsProvider(StaticCredentialsProvider.create(credentials))
                .build();
    }

    public static void main(String[] arguments) {
        for (String key : List.of(arguments).subList(2, arguments.length)) {
            try (SqsClient sqs = connect(arguments[0], key)) {
                roundTrip(sqs, arguments[1]);
                System.out.println("ok");
            } catch (SqsException refusal) {
                System.out.println(refusal.awsErrorDetails().errorCode());
            }
        }
    }
}
