--TEST--
Floats are stored in their shortest exact form, regardless of php.ini and the locale
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
ini_set('serialize_precision', '-1');
$floats = [0.1 + 0.2, 29.95, M_PI, 1.0, -0.0, 0.0, 100000.0, 1e15, 1e17, 1e22, 1e25, -1.5e-7, 0.0001, 0.00001, PHP_FLOAT_MIN, PHP_FLOAT_MAX, 5e-324, 2 ** 53 + 2.0];
$expected = json_encode($floats, JSON_PRESERVE_ZERO_FRACTION);
setlocale(LC_ALL, 'de_DE.UTF-8', 'de_DE', 'fr_FR.UTF-8');
foreach (['-1', '0', '5', '14', '17', '40'] as $precision) {
    ini_set('serialize_precision', $precision);
    ini_set('precision', $precision);
    $client->put('floats', $floats);
    $bytes = $client->getBytes('floats');
    $client->transaction()->put('floats', (object) ['a' => $floats])->commit();
    check("with $precision", $bytes === $expected && $client->get('floats.a') === $floats);
}
ini_set('serialize_precision', '3');
$client->bindSchema('limit', ['maximum' => M_PI]);
check('bounds of schemas', $client->schemas()[0]->schema === ['maximum' => M_PI]);
$client->unbindSchema('limit');
?>
--EXPECT--
ok - with -1
ok - with 0
ok - with 5
ok - with 14
ok - with 17
ok - with 40
ok - bounds of schemas
