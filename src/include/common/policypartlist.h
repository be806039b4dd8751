/*
 * policypartlist.h
 *    The parts of a member's access policy: POLICY_PART(symbol, name).
 *
 * Each part has the name of its setting.  Members of different releases compare
 * the parts that both know, by name.  So a part whose digest is computed in a
 * new way needs a new name.  No include guard.
 */
POLICY_PART(POLICY_PART_HBA, "hba_file")
POLICY_PART(POLICY_PART_IDENT, "ident_file")
POLICY_PART(POLICY_PART_MODULES, "modules")
POLICY_PART(POLICY_PART_RBAC, "rbac")
POLICY_PART(POLICY_PART_AUDIT_REQUIRED, "audit_required")
POLICY_PART(POLICY_PART_TOKENS, "auth_token")
POLICY_PART(POLICY_PART_PASSWORD_GRACE, "password_grace")
POLICY_PART(POLICY_PART_LISTENERS, "listen_client_urls")
POLICY_PART(POLICY_PART_CERT_AUTH, "client_cert_auth")
POLICY_PART(POLICY_PART_CLIENT_CAS, "trusted_ca_file")
POLICY_PART(POLICY_PART_CRL, "client_crl_file")
POLICY_PART(POLICY_PART_CERT_HOSTNAMES, "client_cert_allowed_hostname")
POLICY_PART(POLICY_PART_CERT_OPTIONAL, "client_cert_optional")
