package kinesis_test

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// The SDK's default configuration finds the role, the token and the endpoints in the environment, as in a pod.
func TestWebIdentity(t *testing.T) {
	if os.Getenv("AWS_ENDPOINT_URL_STS") == "" || os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") == "" {
		t.Skip("needs with-server.sh --web-identity")
	}
	ctx := context.Background()
	settings, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		t.Fatal(err)
	}
	issued, err := settings.Credentials.Retrieve(ctx)
	if err != nil || !issued.CanExpire || issued.Expired() {
		t.Fatalf("no expiring credentials: %v", err)
	}
	client := kinesis.NewFromConfig(settings)
	create := func(name string) error {
		_, err := client.CreateStream(ctx, &kinesis.CreateStreamInput{StreamName: &name, ShardCount: aws.Int32(1)})
		return err
	}
	if err := create("orders-go"); err != nil {
		t.Fatal(err)
	}
	var denied *types.AccessDeniedException
	if err := create("payments"); !errors.As(err, &denied) {
		t.Fatalf("not denied: %v", err)
	}
}
