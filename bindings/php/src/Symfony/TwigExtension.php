<?php

declare(strict_types=1);

namespace Cfgstore\Symfony;

use Twig\Extension\AbstractExtension;
use Twig\TwigFunction;

/**
 * Gives templates the function flag().
 *
 * An application's own function of that name takes precedence.
 */
final class TwigExtension extends AbstractExtension
{
    public function __construct(private readonly Config $config)
    {
    }

    /** @return list<TwigFunction> */
    public function getFunctions(): array
    {
        return [new TwigFunction('flag', [$this->config, 'flag'])];
    }
}
