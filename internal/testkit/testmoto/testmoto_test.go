package testmoto

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/iam"
)

func TestDeletedKeysAreRejected(t *testing.T) {
	s := Start(t)
	k := s.User(t, "app")
	if err := s.Login(t.Context(), k); err != nil {
		t.Fatal(err)
	}
	admin := iam.NewFromConfig(s.Config(s.Admin))
	if _, err := admin.DeleteAccessKey(t.Context(), &iam.DeleteAccessKeyInput{UserName: aws.String("app"), AccessKeyId: &k.ID}); err != nil {
		t.Fatal(err)
	}
	if s.Login(t.Context(), k) == nil {
		t.Error("a deleted key works")
	}
}
