<?php

return ['size' => 1, 'theme' => ['colour' => 'grey', 'font' => 'mono']];
