<?php
// One service provider for each of the test's providers in Elpis.
$options = [
    'corp' => [],
    'assertion-only' => ['saml20.sign.response' => false],
    'response-only' => ['saml20.sign.assertion' => false],
    'sha1' => ['signature.algorithm' => 'http://www.w3.org/2000/09/xmldsig#rsa-sha1'],
    'encrypted' => ['assertion.encryption' => true, 'certificate' => 'idp.crt'],
];
foreach ($options as $name => $entry) {
    $base = getenv('EXTERNAL_URL') . "/sso/$name";
    $metadata["$base/metadata"] = $entry + ['AssertionConsumerService' => "$base/acs"];
}
