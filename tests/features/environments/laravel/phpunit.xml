<phpunit bootstrap="vendor/autoload.php" cacheResult="false">
    <testsuite name="shop"><file>tests/EmptyDatabase.php</file></testsuite>
    <php>
        <env name="APP_ENV" value="testing"/>
        <env name="DB_CONNECTION" value="sqlite"/>
        <env name="DB_DATABASE" value=":memory:"/>
    </php>
</phpunit>
