# With pki.tf, identity_tokens.tf and engines.tf, these are the provider's resources for pki, ssh, transit, aws, identity and kubernetes,
# as far as Conclave has their features.
variable "github" {}

resource "vault_mount" "imported" {
  path = "imported"
  type = "pki"
}

resource "vault_pki_secret_backend_root_cert" "exported" {
  backend     = vault_mount.spare.path
  type        = "exported"
  common_name = "Exported Root"
  ttl         = "86400"
  key_type    = "ec"
  key_bits    = 256
}

resource "vault_mount" "spare" {
  path = "spare"
  type = "pki"
}

resource "vault_pki_secret_backend_config_ca" "imported" {
  backend    = vault_mount.imported.path
  pem_bundle = file("DIR/ca.pem")
}

resource "vault_pki_secret_backend_role" "any" {
  backend             = vault_pki_secret_backend_config_ca.imported.backend
  name                = "any"
  allow_any_name      = true
  key_type            = "any"
  ttl                 = 600
  use_csr_common_name = false
}

resource "vault_pki_secret_backend_role" "qualified" {
  backend = vault_pki_secret_backend_config_ca.imported.backend
  name    = "qualified"
  policy_identifier {
    oid    = "1.3.6.1.4.1.32473.1"
    notice = "For tests, only"
    cps    = "https://example.com/cps"
  }
}

resource "vault_pki_secret_backend_role" "full" {
  backend                            = vault_pki_secret_backend_config_ca.imported.backend
  name                               = "full"
  allowed_domains                    = ["example.com", "*.example.org"]
  allow_glob_domains                 = true
  allow_bare_domains                 = true
  allowed_uri_sans                   = ["spiffe://example.com/*"]
  allowed_other_sans                 = ["1.3.6.1.4.1.311.20.2.3;UTF8:*"]
  allowed_serial_numbers             = ["*"]
  allowed_user_ids                   = ["*"]
  key_usage                          = ["DigitalSignature", "KeyEncipherment"]
  ext_key_usage                      = ["ServerAuth"]
  ext_key_usage_oids                 = ["1.3.6.1.4.1.311.4"]
  organization                       = ["Example"]
  country                            = ["DE"]
  cn_validations                     = ["hostname"]
  policy_identifiers                 = ["1.2.3.4"]
  not_before_duration                = "45s"
  max_ttl                            = 7200
  no_store                           = true
  require_cn                         = false
  basic_constraints_valid_for_non_ca = true
}

resource "vault_pki_secret_backend_sign" "host" {
  backend     = vault_mount.imported.path
  name        = vault_pki_secret_backend_role.any.name
  csr         = vault_pki_secret_backend_intermediate_cert_request.intermediate.csr
  common_name = "host.example.com"
}

resource "vault_pki_secret_backend_config_auto_tidy" "all" {
  backend                               = vault_mount.imported.path
  enabled                               = true
  tidy_cert_store                       = true
  tidy_revoked_certs                    = true
  tidy_revoked_cert_issuer_associations = true
  tidy_acme                             = true
  safety_buffer                         = "24h"
  pause_duration                        = "1s"
}

resource "vault_mount" "ssh" {
  for_each = toset(["generated", "imported"])
  path     = "ssh-${each.key}"
  type     = "ssh"
}

resource "vault_ssh_secret_backend_ca" "generated" {
  backend              = vault_mount.ssh["generated"].path
  generate_signing_key = true
  key_type             = "ed25519"
}

resource "vault_ssh_secret_backend_ca" "imported" {
  backend     = vault_mount.ssh["imported"].path
  private_key = file("DIR/ssh")
  public_key  = file("DIR/ssh.pub")
}

resource "vault_ssh_secret_backend_role" "users" {
  backend                 = vault_ssh_secret_backend_ca.generated.backend
  name                    = "users"
  key_type                = "ca"
  allow_user_certificates = true
  allowed_users           = "ubuntu,${var.description}"
  default_user            = "ubuntu"
  allowed_extensions      = "permit-pty,permit-port-forwarding"
  default_extensions      = { permit-pty = "" }
  ttl                     = "1800"
  allowed_user_key_config {
    type    = "rsa"
    lengths = [2048, 4096]
  }
}

resource "vault_ssh_secret_backend_role" "hosts" {
  backend                 = vault_ssh_secret_backend_ca.imported.backend
  name                    = "hosts"
  key_type                = "ca"
  allow_host_certificates = true
  allowed_domains         = "example.com"
  allow_subdomains        = true
  algorithm_signer        = "default"
  key_id_format           = "{{token_display_name}}"
}

resource "vault_mount" "transit" {
  path = "transit"
  type = "transit"
}

resource "vault_transit_secret_cache_config" "cache" {
  backend = vault_mount.transit.path
  size    = 500
}

resource "vault_transit_secret_backend_key" "portable" {
  for_each               = toset(["aes256-gcm96", "chacha20-poly1305", "ed25519", "ecdsa-p256", "rsa-2048"])
  backend                = vault_mount.transit.path
  name                   = each.key
  type                   = each.key
  exportable             = true
  allow_plaintext_backup = true
  deletion_allowed       = true
}

resource "vault_transit_secret_backend_key" "rotating" {
  backend                = vault_mount.transit.path
  name                   = "rotating"
  exportable             = true
  allow_plaintext_backup = true
  deletion_allowed       = true
  auto_rotate_period     = 86400
}

resource "vault_transit_secret_backend_key" "convergent" {
  backend               = vault_mount.transit.path
  name                  = "convergent"
  derived               = true
  convergent_encryption = true
  deletion_allowed      = true
}

resource "vault_transit_secret_backend_key" "hmac" {
  backend          = vault_mount.transit.path
  name             = "hmac"
  type             = "hmac"
  key_size         = 32
  deletion_allowed = true
}

resource "vault_auth_backend" "login" {
  for_each = toset(["aws", "kubernetes", "userpass"])
  type     = each.key
}

resource "vault_aws_auth_backend_client" "client" {
  backend                    = vault_auth_backend.login["aws"].path
  ec2_endpoint               = "http://127.0.0.1:1"
  iam_endpoint               = "http://127.0.0.1:1"
  sts_endpoint               = "http://127.0.0.1:1"
  sts_region                 = "eu-central-1"
  iam_server_id_header_value = "${var.description}.example.com"
}

resource "vault_aws_auth_backend_cert" "region" {
  backend         = vault_aws_auth_backend_client.client.backend
  cert_name       = "region"
  type            = "identity"
  aws_public_cert = base64encode(trimspace(file("DIR/aws.crt")))
}

resource "vault_aws_auth_backend_config_identity" "identity" {
  backend      = vault_aws_auth_backend_client.client.backend
  iam_alias    = "full_arn"
  iam_metadata = ["account_id", "canonical_arn"]
}

resource "vault_aws_auth_backend_role" "iam" {
  backend                  = vault_aws_auth_backend_client.client.backend
  role                     = "iam"
  bound_iam_principal_arns = ["arn:aws:iam::123456789012:role/${var.description}"]
  resolve_aws_unique_ids   = false
  token_policies           = ["app"]
}

resource "vault_aws_auth_backend_role" "ec2" {
  backend           = vault_aws_auth_backend_client.client.backend
  role              = "ec2"
  auth_type         = "ec2"
  bound_account_ids = ["123456789012"]
  bound_ami_ids     = ["ami-8c1be5f6"]
}

resource "vault_aws_auth_backend_identity_whitelist" "tidy" {
  backend       = vault_aws_auth_backend_client.client.backend
  safety_buffer = 3600
}

resource "vault_aws_auth_backend_roletag_blacklist" "tidy" {
  backend       = vault_aws_auth_backend_client.client.backend
  safety_buffer = 3600
}

resource "vault_aws_auth_backend_sts_role" "other" {
  backend    = vault_aws_auth_backend_client.client.backend
  account_id = "210987654321"
  sts_role   = "arn:aws:iam::210987654321:role/${var.description}"
}

resource "vault_kubernetes_auth_backend_config" "cluster" {
  backend              = vault_auth_backend.login["kubernetes"].path
  kubernetes_host      = "https://127.0.0.1:1"
  kubernetes_ca_cert   = vault_pki_secret_backend_root_cert.exported.certificate
  disable_local_ca_jwt = true
}

resource "vault_kubernetes_auth_backend_role" "web" {
  backend                          = vault_kubernetes_auth_backend_config.cluster.backend
  role_name                        = "web"
  bound_service_account_names      = ["web"]
  bound_service_account_namespaces = [var.description]
  audience                         = "vault"
  token_policies                   = ["app"]
}

resource "vault_identity_entity" "ann" {
  name              = "Ann"
  external_policies = true
  metadata          = { stage = var.description }
}

resource "vault_identity_entity_alias" "ann" {
  name            = "Ann"
  mount_accessor  = vault_auth_backend.login["userpass"].accessor
  canonical_id    = vault_identity_entity.ann.id
  custom_metadata = { stage = var.description }
}

resource "vault_identity_entity_policies" "ann" {
  entity_id = vault_identity_entity.ann.id
  policies  = ["app", var.description]
}

resource "vault_identity_group" "staff" {
  name                       = "Staff"
  external_policies          = true
  external_member_entity_ids = true
  external_member_group_ids  = true
}

resource "vault_identity_group" "ops" {
  name = "/shop/ops"
  type = "external"
}

resource "vault_identity_group_alias" "ops" {
  name           = "/shop/Ops"
  mount_accessor = vault_auth_backend.login["kubernetes"].accessor
  canonical_id   = vault_identity_group.ops.id
}

resource "vault_identity_group_policies" "staff" {
  group_id  = vault_identity_group.staff.id
  policies  = ["app"]
  exclusive = false
}

resource "vault_identity_group_member_entity_ids" "staff" {
  group_id          = vault_identity_group.staff.id
  member_entity_ids = [vault_identity_entity.ann.id]
}

resource "vault_identity_group_member_group_ids" "staff" {
  group_id         = vault_identity_group.staff.id
  member_group_ids = [vault_identity_group.ops.id]
}

resource "vault_identity_mfa_totp" "app" {
  issuer = var.description
}

resource "vault_identity_mfa_login_enforcement" "staff" {
  name               = "staff"
  mfa_method_ids     = [vault_identity_mfa_totp.app.method_id]
  identity_group_ids = [vault_identity_group.staff.id]
}
