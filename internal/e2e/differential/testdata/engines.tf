# The secrets engines aws, kubernetes and ldap. Only the directory is contacted.
variable "github" {}
variable "description" {}

resource "vault_aws_secret_backend" "aws" {
  description  = var.description
  access_key   = "AKIAEXAMPLE"
  secret_key   = "example"
  region       = "eu-central-1"
  iam_endpoint = "http://127.0.0.1:1"
  sts_endpoint = "http://127.0.0.1:1"
}

resource "vault_aws_secret_backend_role" "assumed" {
  backend         = vault_aws_secret_backend.aws.path
  name            = "assumed"
  credential_type = "assumed_role"
  role_arns       = ["arn:aws:iam::123456789012:role/${var.description}"]
  session_tags    = { stage = var.description }
  default_sts_ttl = 1800
}

resource "vault_aws_secret_backend_role" "user" {
  backend         = vault_aws_secret_backend.aws.path
  name            = "user"
  credential_type = "iam_user"
  iam_groups      = [var.description]
  policy_document = jsonencode({ Version = "2012-10-17", Statement = [{ Effect = "Allow", Action = "s3:*", Resource = "*" }] })
}

resource "vault_kubernetes_secret_backend" "kubernetes" {
  path                 = "kubernetes"
  description          = var.description
  kubernetes_host      = "https://127.0.0.1:1"
  service_account_jwt  = "example"
  disable_local_ca_jwt = true
}

resource "vault_kubernetes_secret_backend_role" "deploy" {
  backend                       = vault_kubernetes_secret_backend.kubernetes.path
  name                          = "deploy"
  allowed_kubernetes_namespaces = [var.description]
  service_account_name          = "web"
  token_default_ttl             = 1800
  extra_labels                  = { stage = var.description }
}

resource "vault_ldap_secret_backend" "ldap" {
  description = var.description
  url         = "LDAP_URL"
  binddn      = "LDAP_BINDDN"
  bindpass    = "LDAP_BINDPASS"
  userdn      = "ou=people,dc=example,dc=com"
  userattr    = "uid"
}

resource "vault_ldap_secret_backend_static_role" "alice" {
  mount           = vault_ldap_secret_backend.ldap.path
  role_name       = "alice"
  username        = "alice"
  rotation_period = var.description == "first" ? 3600 : 7200
}
