terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}

variable "description" { type = string }

resource "vault_identity_oidc" "issuer" {
  issuer = "https://${var.description}.example.com"
}

resource "vault_identity_oidc_key" "key" {
  name             = "terraform"
  algorithm        = "ES256"
  rotation_period  = var.description == "first" ? 3600 : 7200
  verification_ttl = 7200
}

resource "vault_identity_oidc_role" "role" {
  name     = "terraform"
  key      = vault_identity_oidc_key.key.name
  ttl      = 600
  template = "{\"${var.description}\": {{identity.entity.groups.names}}}"
}

resource "vault_identity_oidc_key_allowed_client_id" "role" {
  key_name          = vault_identity_oidc_key.key.name
  allowed_client_id = vault_identity_oidc_role.role.client_id
}
