"""withLock() in the extension and in the fake."""

import pytest
from harness import ROOT

FAKE = f"require '{ROOT}/bindings/php/autoload.php'; $config = new Cfgstore\\Fake\\FakeClient();"
IS_FREE = """
    function is_free() {
        global $config;
        try { return $config->withLock('l', fn () => true); }
        catch (Cfgstore\\Exception\\LockBusyException) { return false; }
    }
"""
LOSE = """
    function lose($lock) {
        exec(getenv('CFGCTL') . ' --timeout=60 lease revoke ' . basename($lock->key));
        while ($lock->isHeld()) usleep(1000);
    }
"""


@pytest.fixture(params=["extension", "fake"])
def php(request, programs):
    def run(code):
        done = programs.run(programs.php((FAKE if request.param == "fake" else "") + IS_FREE + code))
        assert done.stderr == ""
        return done.stdout.splitlines()

    return run


def test_the_lock_lasts_as_long_as_the_callback(php):
    assert php("""
        say($config->withLock('l', function (Cfgstore\\LockInterface $lock) use (&$kept) {
            $kept = $lock;
            return [$lock->isHeld(), is_free()];
        }, wait: 1.0), $kept->isHeld(), is_free());
        say($config->withLock('l', fn ($lock) => $lock->release()));
    """) == ["[true,false] false true", "null"]


def test_an_exception_releases_it(php):
    assert php("""
        try { $config->withLock('l', fn ($lock) => throw new DomainException('own')); }
        catch (DomainException $error) { say($error->getMessage(), $error->getPrevious(), is_free()); }
    """) == ['"own" null true']


def test_a_fiber_may_suspend_and_end_inside(php):
    assert php("""
        $fiber = new Fiber(fn () => $config->withLock('l', fn () => Fiber::suspend()));
        $fiber->start();
        say(is_free());
        $fiber->resume(7);
        say($fiber->getReturn(), is_free());

        $fiber = new Fiber(fn () => $config->withLock('l', fn () => Fiber::suspend()));
        $fiber->start();
        unset($fiber);
        say(is_free());
    """) == ["false", "7 true", "true"]


def test_a_callback_that_cannot_run_under_the_lock_is_refused(php):
    assert php("""
        foreach (['no_such_function', fn () => yield 1] as $callback) {
            try { $config->withLock('l', $callback); }
            catch (TypeError $error) { say(str_contains($error->getMessage(), 'generator'), is_free()); }
        }
    """) == ["false true", "true true"]


def test_a_loss_is_thrown_and_hides_no_exception(programs):
    done = programs.run(programs.php(LOSE + """
        try { $config->withLock('a', 'lose'); }
        catch (Exception $error) { say($error::class); }
        try { $config->withLock('b', fn ($lock) => [lose($lock), throw new DomainException()]); }
        catch (Exception $error) { say($error::class, $error->getPrevious()::class); }
        $config->withLock('c', fn ($lock) => [lose($lock), exit("exited\\n")]);
    """))
    lost = r'"Cfgstore\\Exception\\LockLostException"'
    assert done.stdout.splitlines() == [lost, f'"DomainException" {lost}', "exited"]


def test_a_fatal_error_leaves_no_lock(programs):
    code = "$config->withLock('l', fn () => str_repeat('x', 1 << 30));"
    running = programs.start(programs.php(code, "memory_limit=16M", "log_errors=0"))
    assert "Allowed memory size" in running.process.communicate()[0].decode()
    programs.ctl("lock", "l", "--wait=60", "--", "true")
