/*
 * memberpolicylist.h
 *    The parts of a member's access policy: MEMBER_POLICY_PART(symbol, name).
 *
 * Each part has the name of its setting.  Members of different releases compare
 * the parts that both know, by name.  So a part whose digest is computed in a
 * new way needs a new name.  No include guard.
 */
MEMBER_POLICY_PART(MEMBER_POLICY_HBA, "hba_file")
MEMBER_POLICY_PART(MEMBER_POLICY_IDENT, "ident_file")
MEMBER_POLICY_PART(MEMBER_POLICY_MODULES, "modules")
MEMBER_POLICY_PART(MEMBER_POLICY_RBAC, "rbac")
MEMBER_POLICY_PART(MEMBER_POLICY_AUDIT_REQUIRED, "audit_required")
MEMBER_POLICY_PART(MEMBER_POLICY_TOKENS, "auth_token")
MEMBER_POLICY_PART(MEMBER_POLICY_PASSWORD_GRACE, "password_grace")
MEMBER_POLICY_PART(MEMBER_POLICY_LISTENERS, "listen_client_urls")
MEMBER_POLICY_PART(MEMBER_POLICY_CERT_AUTH, "client_cert_auth")
MEMBER_POLICY_PART(MEMBER_POLICY_CLIENT_CAS, "trusted_ca_file")
MEMBER_POLICY_PART(MEMBER_POLICY_CRL, "client_crl_file")
MEMBER_POLICY_PART(MEMBER_POLICY_CERT_HOSTNAMES, "client_cert_allowed_hostname")
MEMBER_POLICY_PART(MEMBER_POLICY_CERT_OPTIONAL, "client_cert_optional")
