<?php
// A SimpleSAMLphp identity provider for tests. The test sets the environment variables.
$config = [
    'baseurlpath' => getenv('IDP_URL') . '/',
    'certdir' => getenv('IDP_DIR'),
    'tempdir' => getenv('IDP_DIR'),
    'metadatadir' => __DIR__,
    'secretsalt' => 'test-salt',
    'timezone' => 'UTC',
    'enable.saml20-idp' => true,
    'module.enable' => ['exampleauth' => true],
    'session.cookie.secure' => false,
    'session.phpsession.savepath' => getenv('IDP_DIR'),
    'admin.checkforupdates' => false,
    'logging.handler' => 'errorlog',
];
