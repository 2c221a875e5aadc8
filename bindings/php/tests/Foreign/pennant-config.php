<?php

return ['stores' => ['array' => ['driver' => 'array']]];
