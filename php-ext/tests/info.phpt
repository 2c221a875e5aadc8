--TEST--
php --ri shows settings, value mode and the state of the mirror, and starts nothing
--FILE--
<?php
require __DIR__ . '/setup.inc';
client()->put('a', 1);
$ri = fn (string $data_dir, string $extra = '') => shell_exec(escapeshellarg(getenv('TEST_PHP_EXECUTABLE')) . ' -n -d extension=' . getenv('CFGSTORE_SO')
    . " -d cfgstore.data_dir=$data_dir -d cfgstore.cfgstored=" . getenv('CFGSTORED') . " $extra --ri cfgstore");
echo $ri(getenv('CFGSTORE_DATA_DIR'), '-d cfgstore.value_mode=immutable');
$absent = getenv('CFGSTORE_TEST_DIR') . '/absent';
echo implode("\n", array_slice(explode("\n", $ri($absent)), 3, 10)), "\n";
var_dump(file_exists($absent));
echo implode("\n", array_slice(explode("\n", $ri('', '-d cfgstore.endpoints=ftp://x')), 3, 6)), "\n";
?>
--EXPECTF--
cfgstore

cfgstore support => enabled
Version => %d.%d.%d
Value mode => immutable
Reads see => the newest revision
Data directory => %s/store
Socket => %s/store/cfgstore.sock
Mirror => %s
Mirror state => revision %d, %d keys, generation %d
Agent => alive, last heartbeat %f s ago, process %d
Keyring => none
Last error => none

Directive => Local Value => Master Value
cfgstore.endpoints => no value => no value
cfgstore.require_endpoints => auto => auto
cfgstore.prefix => no value => no value
cfgstore.data_dir => %s/store => %s/store
cfgstore.mirror_dir => no value => no value
cfgstore.cfgstored => %scfgstored => %scfgstored
cfgstore.seed => no value => no value
cfgstore.keyring => no value => no value
cfgstore.client_name => no value => no value
cfgstore.autostart => 1 => 1
cfgstore.timeout => 5 => 5
cfgstore.fail_fast => auto => auto
cfgstore.value_mode => immutable => immutable
cfgstore.shared_values => 1 => 1
cfgstore.consistency => auto => auto
cfgstore.release => auto => auto
cfgstore.subject_cookie => no value => no value
cfgstore.stale_after => 30 => 30
cfgstore.on_stale => serve => serve
cfgstore.trace => 1 => 1
cfgstore.stats => 1 => 1
cfgstore.env => no value => no value
cfgstore.env_allow => * => *
cfgstore.env_children => 0 => 0
cfgstore.environment => no value => no value
cfgstore.user => no value => no value
cfgstore.password => no value => no value
cfgstore.password_file => no value => no value
cfgstore.ca_file => no value => no value
cfgstore.cert_file => no value => no value
cfgstore.key_file => no value => no value
cfgstore.server_name => no value => no value
cfgstore support => enabled
Version => %d.%d.%d
Value mode => refcounted
Reads see => the newest revision
Data directory => %s/absent
Socket => %s/absent/cfgstore.sock
Mirror => not found
Mirror state => nothing to read yet
Keyring => none
Last error => no mirror at %s/absent/mirror: start the host agent, or check the path
bool(false)
cfgstore support => enabled
Version => %d.%d.%d
Value mode => refcounted
Reads see => the newest revision
Last error => address "ftp://x" has an unknown scheme; %s
