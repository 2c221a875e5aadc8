<phpunit bootstrap="vendor/autoload.php" cacheResult="false">
    <testsuite name="shop"><file>tests/EmptyDatabase.php</file></testsuite>
    <php>
        <server name="APP_ENV" value="test" force="true"/>
        <server name="KERNEL_CLASS" value="App\Kernel"/>
    </php>
</phpunit>
