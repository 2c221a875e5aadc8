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
  return [...causes, ...(await task.finish())];
}

/** Runs the tests of `files` that the command line selects, one at a time. */
export async function run(files: Record<string, () => Promise<unknown>>): Promise<void> {
  const { values: depth, positionals: filters } = parseArgs({
    options: { all: { type: "boolean" }, screenshots: { type: "string" } },
    allowPositionals: true,
  });
  const browser = await launch();
  const shared: Partial<Record<WorldName, Promise<World>>> = {};
  const causes: string[] = [];
  process.on("unhandledRejection", (error) => causes.push(explain(error)));
  let [passed, failed] = [0, 0];
  const tests: Test[] = [];
  for (const [file, load] of Object.entries(files)) {
    await load();
    tests.push(...declared.splice(0).map((each) => ({ ...each, name: `${file}: ${each.name}` })));
  }
  // The cluster starts last, because idle members use the processor too.
  for (const kind of WORLDS) {
    for (const each of tests.filter((each) => worldsOf(each, depth.all).includes(kind))) {
      const [name, began] = [`${each.name} [${kind}]`, Date.now()];
      if (filters.length > 0 && !filters.some((filter) => name.includes(filter))) continue;
      try {
        const worlds: typeof shared = each.fresh ? {} : shared;
        worlds[kind] ??= CREATE[kind]();
        const world = await worlds[kind];
        causes.push(...(await attempt(new Task(world, browser, depth), each.body)));
        if (each.fresh) await world.stop();
      } catch (error) {
        causes.push(explain(error));
      }
      if (causes.length === 0) {
        passed++;
        console.log(`ok   ${name} ${((Date.now() - began) / 1000).toFixed(1)} s`);
      } else {
        failed++;
        console.log(`FAIL ${name}\n${causes.splice(0).join("\n").replace(/^/gm, "    ")}`);
      }
    }
  }
  await Promise.allSettled([browser.close(), ...Object.values(shared).map(async (world) => (await world).stop())]);
  console.log(`${passed} passed, ${failed} failed`);
  process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
}
