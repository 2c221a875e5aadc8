<?php
// Reads, creates a file in `directory` and waits for the file `go`. Then it reads again, writes, and reads
// its own write.
$directory = $_GET['directory'];
$config = new Cfgstore\Client();
$at = hrtime(true);
$a = $config->get('pair/a');
touch("$directory/" . getmypid());
while (!file_exists("$directory/go")) {
    usleep(500);
}
$b = $config->get('pair/b');
$key = 'held/' . getmypid();
$config->put($key, $a);
if ($config->get($key) !== $a) {
    http_response_code(500);
}
echo json_encode(['a' => $a, 'b' => $b, 'at' => $at, 'pid' => getmypid()]);
