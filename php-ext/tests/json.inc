<?php
require __DIR__ . '/setup.inc';
$client = client();
$nested = fn (int $depth) => str_repeat('[', $depth) . str_repeat(']', $depth);
$cases = [
    'plain text', '', ' ', 'null', ' null ', 'NULL', 'true', 'True', '0', '-0', '-0.0', '1.0', '1e3', '1E400', '-1e400', '1e-400',
    '9223372036854775807', '9223372036854775808', '-9223372036854775809', '123456789012345678901234567890', '01', '+1', '.5', '1.',
    '""', '"a"', '"\u0000"', '"\ud83d\ude00"', '"\ud83d"', "\"\xff\"", "\"\x01\"", '"\/"', '"unterminated', "\xef\xbb\xbf1",
    '[]', '{}', '[1,]', '[1 2]', '{"a":1}', '{"a":1,"a":2,"b":3}', '{"":1}', '{"1":1,"01":2,"-5":3,"9223372036854775808":4}',
    '{"\u0000a":1}', '{a:1}', '[[],{}]', '{"a":{"b":{"c":[1,2,{"d":null}]}}}', "[1]\n", '[1]x', "\x00", "1\x00", "[\x00]",
    json_encode(range(1, 1000)), json_encode(array_combine(array_map(fn ($i) => "k$i", range(1, 1000)), range(1, 1000))),
    $nested(511), $nested(512), $nested(513), str_repeat('{"a":', 512) . '1' . str_repeat('}', 512),
];
$different = 0;
foreach ($cases as $i => $bytes) {
    $client->putBytes("case$i", $bytes);
    json_decode('{}');
    $expected = json_decode($bytes, true, 513);
    if ($expected === null && json_last_error() !== JSON_ERROR_NONE) {
        $expected = $bytes;
    }
    json_decode('{'); // the application's last error
    $value = $client->get("case$i");
    if ($value !== $expected && !(is_float($value) && is_nan($value)) || $client->getBytes("case$i") !== $bytes) {
        echo 'DIFFERENT: ', substr($bytes, 0, 60), ': ', substr(var_export($value, true), 0, 100), "\n";
        $different++;
    }
    if (json_last_error() !== JSON_ERROR_SYNTAX) {
        echo "json_last_error() was changed by reading case $i\n";
    }
}
echo count($cases), " cases, $different different\n";

// Random documents. In half of them a few bytes are deleted, inserted or changed.
$atoms = ['null', 'true', 'false', '3', '0', '-1', '12', '-0', '-0.0', '1.5', '-2.5e3', '1E-7', '10.25e+2', '12345678901234567', '123456789012345678',
    '9223372036854775807', '9223372036854775808', '""', '"a"', '"eight or more bytes of text"', '"\\n\\"\\\\ \\/\\b\\f\\r\\t end"', "\"gr\u{fc}n\"",
    "\"\u{20ac} and \u{1f600}\"", 'TRUE', '"\\u00fc"', '"\\ud83d\\ude00"', "\"\xed\xa0\x80\"", "\"\xc0\x80\"", "\"\xf4\x90\x80\x80\"", "\"\xe2\x82\"", '"\\"', "\"\x1f\""];
$keys = ['"a"', '"b"', '"c"', '"key"', '"a key of some length"', '"0"', '"1"', '"-5"', '"007"', '"2fa"', '"-"', '""', "\"gr\u{fc}n\"", '"tab\\t"', '"\\u0000x"'];
$space = fn () => ['', '', '', ' ', "\n\t", "\r "][mt_rand(0, 5)];
// Some documents use only the first atoms and keys, which are the simplest.
$make = function (int $depth, int $max_atom, int $max_key) use (&$make, $atoms, $keys, $space): string {
    $members = [];
    for ($i = mt_rand(0, 12); $i > 0; $i--) {
        $members[] = $space() . ($depth > 0 && mt_rand(0, 3) === 0 ? $make($depth - 1, $max_atom, $max_key) : $atoms[mt_rand(0, $max_atom)]) . $space();
    }
    if (mt_rand(0, 1)) {
        return '[' . implode(',', $members) . ']';
    }
    foreach ($members as $i => &$member) {
        $key = $max_key > 4 ? $keys[mt_rand(0, $max_key)] : substr($keys[$i % 5], 0, -1) . intdiv($i, 5) . '"';
        $member = $space() . $key . $space() . ':' . $member;
    }
    return '{' . implode(',', $members) . '}';
};
mt_srand(20261126);
$documents = [];
for ($i = getenv('CFGSTORE_VALGRIND') ? 100 : 3000; $i > 0; $i--) {
    $document = $space() . ($i % 3 ? $make(3, 15, 4) : $make(2, count($atoms) - 1, count($keys) - 1)) . $space();
    for ($j = $i % 2 ? mt_rand(1, 3) : 0; $j > 0; $j--) {
        $document = substr_replace($document, mt_rand(0, 1) ? chr(mt_rand(0, 255)) : '"\\{}[],:x1-.e'[mt_rand(0, 12)], mt_rand(0, strlen($document)), mt_rand(0, 1));
    }
    $documents[] = $document;
}
$different = $decoded = 0;
foreach (array_chunk($documents, 100) as $chunk) {
    $transaction = $client->transaction();
    foreach ($chunk as $i => $document) { $transaction->putBytes("random/$i", $document); }
    $transaction->commit();
    foreach ($chunk as $i => $document) {
        $expected = json_decode($document, true, 513);
        $decoded += is_array($expected);
        if ($expected === null && json_last_error() !== JSON_ERROR_NONE) { $expected = $document; }
        $value = $client->get("random/$i");
        $same = serialize($value) === serialize($expected);
        if ($same && is_array($value)) {
            // Every key can be looked up, and appending behaves as it does on an ordinary array.
            foreach ($expected as $key => $member) { $same = $same && array_key_exists($key, $value) && serialize($value[$key]) === serialize($member); }
            $value[] = $expected[] = 'added'; $value['new'] = $expected['new'] = [1];
            $same = $same && serialize($value) === serialize($expected) && serialize(array_reverse($value)) === serialize(array_reverse($expected));
        }
        if (!$same) { echo 'DIFFERENT: ', $document, "\n"; $different++; }
    }
}
check('random documents: ' . ($decoded > count($documents) / 3 && $decoded < count($documents) * 0.9 ? 'some are JSON' : "$decoded are JSON"), $different === 0);
echo failure(fn () => $client->getBytes('absent')), "\n";
var_dump($client->getBytes('absent', null), $client->getBytes('absent', 'x'));
