<?php
// The groups make the response larger than the limit of other forms.
$groups = array_merge(['ops'], array_map(fn ($number) => "department-$number", range(1, 900)));
$config = [
    'users' => [
        'exampleauth:UserPass',
        'ana:test-password' => ['uid' => ['ana'], 'mail' => ['ana@example.com'], 'cn' => ['alopez'], 'groups' => $groups],
    ],
];
