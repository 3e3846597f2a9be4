# A topic, and a user that may read it. See docs/operate/declarative.md.
terraform {
  required_providers {
    kafka = { source = "Mongey/kafka", version = "~> 0.13.1" }
  }
}

variable "bootstrap_server" {
  type = string
}

variable "ledger_password" {
  type      = string
  sensitive = true
}

# The provider reads its password from KAFKA_SASL_PASSWORD.
provider "kafka" {
  bootstrap_servers = [var.bootstrap_server]
  tls_enabled       = true
  ca_cert           = file("${path.module}/ca.crt")
  sasl_mechanism    = "scram-sha512"
  sasl_username     = "terraform"
}

resource "kafka_topic" "payments" {
  name               = "payments"
  partitions         = 6
  replication_factor = 3
  config             = { "max.message.bytes" = "2097152" }

  # If the topic has more partitions than declared, the provider would delete it and create an empty one.
  lifecycle {
    prevent_destroy = true
  }
}

resource "kafka_user_scram_credential" "ledger" {
  username        = "ledger"
  scram_mechanism = "SCRAM-SHA-512"
  # The state does not hold the password. Raise the version whenever you change it.
  password_wo         = var.ledger_password
  password_wo_version = "1"
}

resource "kafka_acl" "ledger" {
  for_each = { Topic = kafka_topic.payments.name, Group = "ledger" }

  resource_type       = each.key
  resource_name       = each.value
  acl_principal       = "User:ledger"
  acl_host            = "*"
  acl_operation       = "Read"
  acl_permission_type = "Allow"
}

resource "kafka_quota" "ledger" {
  entity_type = "user"
  entity_name = "ledger"
  config      = { consumer_byte_rate = 10485760 }
}
