<?php

declare(strict_types=1);

namespace Shop;

use Cfgstore\Symfony\CfgstoreBundle;
use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\TwigBundle\TwigBundle;
use Symfony\Bundle\WebProfilerBundle\WebProfilerBundle;
use Symfony\Component\Config\Loader\LoaderInterface;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpKernel\Kernel as BaseKernel;

class Kernel extends BaseKernel
{
    public static function fromEnvironment(): static
    {
        $environment = getenv('APP_ENV') ?: 'prod';

        return new static($environment, $environment === 'dev');
    }

    public function serve(): void
    {
        $request = Request::createFromGlobals();
        $response = $this->handle($request);
        $response->send();
        $this->terminate($request, $response);
    }

    public function registerBundles(): iterable
    {
        $profiler = $this->environment === 'dev' ? [new TwigBundle(), new WebProfilerBundle()] : [];

        return [new FrameworkBundle(), new CfgstoreBundle(), ...$profiler];
    }

    public function registerContainerConfiguration(LoaderInterface $loader): void
    {
        $loader->load($this->getProjectDir() . '/config.yaml');
    }

    public function getProjectDir(): string
    {
        return dirname(__DIR__);
    }

    public function getCacheDir(): string
    {
        return $this->getLogDir() . "/$this->environment";
    }

    public function getLogDir(): string
    {
        return getenv('APP_VAR_DIR') ?: $this->getProjectDir() . '/var';
    }
}
