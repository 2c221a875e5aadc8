<?php

namespace App;

use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Component\HttpKernel;

final class Kernel extends HttpKernel\Kernel
{
    use MicroKernelTrait;
}
