<?php
// Prints the values that the "auto" settings resolve to in this SAPI.
$status = (new Cfgstore\Client())->status();
echo PHP_SAPI, ": $status->valueMode values, reads see $status->consistency";
