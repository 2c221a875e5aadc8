// The harness of the browser tests. `tests/run core/console/web` runs each test in one world, and with --long in both.
//
// Tests share the worlds, so each one keeps to its own `prefix`. A test also fails on an error in the browser's log that
// it has not allowed, on a request to another host, and on a violation of the content security policy.
//
// CFGSTORE_BUILD_DIR          the programs (default: build/)
// CFGSTORE_CONSOLE_DIR        the page, such as dist (default: the one that the programs embed)
// CFGSTORE_CHROMIUM           the browser (default: chromium-headless-shell or chromium on PATH)
// CFGSTORE_TEST_TIMEOUT_SECS  the bound of every wait

export { go, logIn, preferJson } from "./browser";
export { hold } from "./hold";
export { freePort, temporaryDirectory } from "./processes";
export { test } from "./runner";
export { OUTAGE, type Task } from "./task";
export { until } from "./wait";
export { base64, passwordOf, Ui, type World } from "./world";
