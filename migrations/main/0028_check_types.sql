-- The module types of certificate and DNS checks.
INSERT IGNORE INTO ttype_module (id_type, name, category, description) VALUES
  (60, 'remote_certificate', 3, 'Days until a certificate expires'),
  (61, 'remote_dns_proc', 4, 'DNS boolean'),
  (62, 'remote_dns', 3, 'DNS response time (ms)'),
  (63, 'remote_dns_string', 5, 'DNS answer');
