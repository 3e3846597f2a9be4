// The SQS round trip of ../../README.md with the AWS SDK for Go.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"reflect"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
)

const body = `Zoë "<&>" 🐐`

var attributes = map[string]types.MessageAttributeValue{
	"count": {DataType: aws.String("Number"), StringValue: aws.String("7")},
	"bytes": {DataType: aws.String("Binary"), BinaryValue: []byte{0, 255}},
}

func roundTrip(ctx context.Context, client *sqs.Client, queue string) error {
	created, err := client.CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: &queue})
	if err != nil {
		return err
	}
	url := created.QueueUrl
	send := sqs.SendMessageInput{QueueUrl: url, MessageBody: aws.String(body), MessageAttributes: attributes}
	if _, err := client.SendMessage(ctx, &send); err != nil {
		return err
	}
	receive := sqs.ReceiveMessageInput{QueueUrl: url, WaitTimeSeconds: 20, MessageAttributeNames: []string{"All"}}
	received, err := client.ReceiveMessage(ctx, &receive)
	if err != nil {
		return err
	}
	if len(received.Messages) != 1 {
		return fmt.Errorf("received %d messages", len(received.Messages))
	}
	message := received.Messages[0]
	if *message.Body != body || !reflect.DeepEqual(message.MessageAttributes, attributes) {
		return fmt.Errorf("received %q with %v", *message.Body, message.MessageAttributes)
	}
	_, err = client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: message.ReceiptHandle})
	if err != nil {
		return err
	}
	_, err = client.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: aws.String(queue + "-missing")})
	if !errors.As(err, new(*types.QueueDoesNotExist)) {
		return fmt.Errorf("a missing queue gave %v", err)
	}
	return nil
}

func connect(endpoint, key string) *sqs.Client {
	id, secret, _ := strings.Cut(key, ":")
	credentials := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: id, SecretAccessKey: secret}, nil
	})
	return sqs.New(sqs.Options{BaseEndpoint: &endpoint, Region: "us-east-1", Credentials: credentials})
}

func main() {
	endpoint, queue, keys := os.Args[1], os.Args[2], os.Args[3:]
	for _, key := range keys {
		var refusal smithy.APIError
		switch err := roundTrip(context.Background(), connect(endpoint, key), queue); {
		case err == nil:
			fmt.Println("ok")
		case errors.As(err, &refusal):
			fmt.Println(refusal.ErrorCode())
		default:
			log.Fatal(err)
		}
	}
}
