import { setTimeout as pause } from "node:timers/promises";
import { parseArgs } from "node:util";
import { launch } from "./browser";
import { Cluster } from "./cluster";
import { Embedded } from "./embedded";
import { Task } from "./task";
import { TIMEOUT_MS } from "./wait";
import type { World, WorldName } from "./world";

interface Options {
  /** The world of a quick run; the default is the embedded store. A full run uses both. */
  world?: WorldName;
  /** The only world in which the test makes sense. */
  only?: WorldName;
  /** Whether the test needs an empty store of its own. That is cheap only for the embedded store. */
  fresh?: boolean;
  /** Whether the test belongs only to a full run. */
  slow?: boolean;
}

type Body<W extends World = World> = (task: Task<W>) => Promise<void>;
type Test = Options & { name: string; body: Body };

const WORLDS: WorldName[] = ["embedded", "cluster"];
const CREATE = { embedded: async () => new Embedded(), cluster: Cluster.create };
const declared: Test[] = [];

export function test(name: string, body: Body): void;
export function test(name: string, options: Options & { only: "cluster" }, body: Body<Cluster>): void;
export function test(name: string, options: Options, body: Body): void;
export function test(name: string, ...rest: [Body] | [Options, Body<Cluster>]): void {
  const [options, body] = rest.length === 1 ? [{}, rest[0]] : rest;
  declared.push({ ...options, name, body: body as Body });
}

function worldsOf({ world = "embedded", only, slow }: Options, all?: boolean): WorldName[] {
  if (!all) return slow ? [] : [only ?? world];
  return only ? [only] : WORLDS;
}

const explain = (error: unknown) => (error instanceof Error && error.stack) || String(error);

/** Returns the causes of a failure. */
async function attempt(task: Task, body: Body): Promise<string[]> {
  const overdue = pause(6 * TIMEOUT_MS).then(() => Promise.reject(new Error("the test did not end")));
  const causes = await Promise.race([task.world.start().then(() => body(task)), overdue]).then(
    () => [],
    async (error) => [explain(error), ...(await task.describe())],
  );
  const stuck = pause(6 * TIMEOUT_MS, ["the clean-up did not end"]);
  return [...causes, ...(await Promise.race([task.finish(), stuck]))];
}

/** Runs the tests of `files` that the command line selects, one at a time in each world. */
export async function run(files: Record<string, () => Promise<unknown>>): Promise<void> {
  const { values: depth, positionals: filters } = parseArgs({
    options: { all: { type: "boolean" }, screenshots: { type: "string" } },
    allowPositionals: true,
  });
  const browser = await launch({ thrifty: true });
  let [passed, failed] = [0, 0];
  function fail(name: string, causes: string[]) {
    failed++;
    console.log(`FAIL ${name}\n${causes.join("\n").replace(/^/gm, "    ")}`);
  }
  process.on("unhandledRejection", (error) => fail("a promise that no test awaits", [explain(error)]));
  const tests: Test[] = [];
  for (const [file, load] of Object.entries(files)) {
    await load();
    tests.push(...declared.splice(0).map((each) => ({ ...each, name: `${file}: ${each.name}` })));
  }

  async function runIn(kind: WorldName) {
    let shared: Promise<World> | undefined;
    for (const each of tests.filter((each) => worldsOf(each, depth.all).includes(kind))) {
      const [name, began] = [`${each.name} [${kind}]`, Date.now()];
      if (filters.length > 0 && !filters.some((filter) => name.includes(filter))) continue;
      const causes: string[] = [];
      try {
        if (!each.fresh) shared ??= CREATE[kind]();
        const world = await ((!each.fresh && shared) || CREATE[kind]());
        causes.push(...(await attempt(new Task(world, browser, depth), each.body)));
        if (each.fresh) await world.stop();
      } catch (error) {
        causes.push(explain(error));
      }
      if (causes.length > 0) fail(name, causes);
      else {
        passed++;
        console.log(`ok   ${name} ${((Date.now() - began) / 1000).toFixed(1)} s`);
      }
    }
    // Idle members use the processor too. A world that failed to start has been reported.
    await shared?.then((world) => world.stop()).catch(() => {});
  }

  // The worlds share nothing, and the cluster's tests mostly wait for elections and reports.
  await Promise.all(WORLDS.map(runIn));
  await browser.close().catch(() => {});
  console.log(passed + failed > 0 ? `${passed} passed, ${failed} failed` : "no test has such a name; a slow one needs --long");
  process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
}
