# The resources that call AWS. The test fills in the words in capitals.
resource "vault_aws_secret_backend" "moto" {
  path         = "moto"
  access_key   = "MOTO_ID"
  secret_key   = "MOTO_SECRET"
  region       = "us-east-1"
  iam_endpoint = "MOTO_URL"
  sts_endpoint = "MOTO_URL"
}

resource "vault_aws_secret_backend_static_role" "user" {
  backend         = vault_aws_secret_backend.moto.path
  name            = "user"
  username        = "MOTO_USER"
  rotation_period = 86400
}

resource "vault_auth_backend" "sts" {
  type = "aws"
  path = "sts"
}

resource "vault_aws_auth_backend_client" "sts" {
  backend      = vault_auth_backend.sts.path
  ec2_endpoint = "http://127.0.0.1:1"
  iam_endpoint = "http://127.0.0.1:1"
  sts_endpoint = "STS_URL"
  sts_region   = "us-east-1"
}

resource "vault_aws_auth_backend_role" "web" {
  backend                  = vault_aws_auth_backend_client.sts.backend
  role                     = "web"
  bound_iam_principal_arns = ["arn:aws:iam::123456789012:role/web"]
  resolve_aws_unique_ids   = false
}

resource "vault_aws_auth_backend_login" "web" {
  backend                 = vault_auth_backend.sts.path
  role                    = vault_aws_auth_backend_role.web.role
  iam_http_request_method = "POST"
  iam_request_url         = base64encode("https://sts.amazonaws.com/")
  iam_request_body        = base64encode("STS_BODY")
  iam_request_headers     = "STS_HEADERS"
}
