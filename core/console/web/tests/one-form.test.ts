// Makes seeded edits through every way into the draft. The cell, its editor, the review and the store must agree.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { answer, bar, button, field, gone, more, openKey, sees } from "./controls";
import { go, type Task, test, until } from "./harness";
import type { Cluster } from "./harness/cluster";
import { Shop } from "./shop";
import { cell, cellEditor, dialog, edit, paste, pasteHere, tick } from "./table";

const SEED = Number(process.env.SEED ?? 1);
const VARIABLES = ["RATE", "LIMIT"];
const SETTINGS = ["fee", "weight"];

/** Values are whole numbers that differ from all earlier ones. Only production is edited. */
class Editing {
  private state = SEED;
  private lastValue = 1000;
  /** The drafted value by name. Undefined is a deletion. */
  private readonly drafted = new Map<string, string | undefined>();
  private isFlagOn = true;

  constructor(
    private readonly task: Task<Cluster>,
    private readonly shop: Shop,
    private readonly page: Page,
  ) {}

  choose<T>(items: T[]): T {
    this.state = (Math.imul(this.state, 1103515245) + 12345) >>> 0;
    return items[(this.state >>> 16) % items.length] as T;
  }

  private newValue(name: string): string {
    const value = String(++this.lastValue);
    this.drafted.set(name, value);
    return value;
  }

  private async store(environment: string, name: string, value: string): Promise<void> {
    if (VARIABLES.includes(name)) await this.shop.set(environment, { [name]: value });
    else await this.task.world.put(`${this.task.prefix}${environment}/${name}`, value);
  }

  /** A promotion leaves a drafted value alone, and an editor cannot change a deleted setting. */
  private undrafted(names: string[]): string | undefined {
    return this.choose(names.filter((name) => !this.drafted.has(name)));
  }

  private async promoteWith(names: string[], promote: (name: string) => Promise<void>): Promise<void> {
    const name = this.undrafted(names);
    if (!name) return;
    const value = this.newValue(name);
    await this.store("staging", name, value);
    await sees(cell(this.page, name, "staging"), value);
    await promote(name);
  }

  private async typeSetting(open: (name: string) => Promise<unknown>): Promise<void> {
    const name = this.choose(SETTINGS.filter((each) => !this.drafted.has(each) || this.drafted.get(each)));
    if (!name) return;
    await open(name);
    await this.page.locator(".document-form input").fill(this.newValue(name));
    await this.page.keyboard.press("Enter");
  }

  readonly ways: Record<string, () => Promise<void>> = {
    "a variable's cell": async () => {
      const name = this.choose(VARIABLES);
      await edit(this.page, name, "prod", this.newValue(name));
    },
    "pasted lines": async () => {
      const name = this.choose(VARIABLES);
      await paste(this.page, `${name}=${this.newValue(name)}`, "prod");
    },
    "a line in a cell": async () => {
      const name = this.choose(VARIABLES);
      await cell(this.page, this.choose(VARIABLES), "prod").click();
      await pasteHere(this.page, `${name}="${this.newValue(name)}"`);
      await answer(this.page, "Add to draft");
    },
    "a setting's row": () => this.typeSetting((name) => cell(this.page, name, "prod").click()),
    "a key's page": () => this.typeSetting((name) => openKey(this.page, `${this.task.prefix}prod/${name}`)),
    "a flag's switch": async () => {
      this.isFlagOn = !this.isFlagOn;
      await this.flagSwitch().click();
    },
    "promoted rows": () =>
      this.promoteWith([...VARIABLES, ...SETTINGS], async (name) => {
        await field(this.page, `Select ${name}`).check();
        await button(this.page, "Promote").click();
        await answer(this.page, "Add to draft");
      }),
    Compare: () =>
      this.promoteWith(SETTINGS, async (name) => {
        await go(this.page, `/compare?source=${this.task.prefix}staging/&target=${this.task.prefix}prod/&only=${name}`);
        await button(this.page, "Add to draft").click();
        await answer(this.page, "Cancel");
      }),
    "deleted rows": async () => {
      const name = this.choose([...VARIABLES, ...SETTINGS]);
      this.drafted.set(name, undefined);
      await field(this.page, `Select ${name}`).check();
      await button(this.page.locator(".matrix thead"), "Delete").click();
      await tick(dialog(this.page), "prod");
      await answer(this.page);
    },
  };

  /** This replaces the draft, so a round begins with it. */
  async copyProposal(): Promise<void> {
    const name = this.choose(VARIABLES);
    const variables = [{ name, template: this.newValue(name) }];
    const { change_set } = await this.task.world.call("environments/write", { environment: `${this.shop.name}/prod`, variables, proposal: "Try" });
    await this.task.world.call("changesets/discard", { id: change_set });
    await go(this.page, `/changes?id=${change_set}`);
    await more(this.page, "Copy to a new draft");
    await bar(this.page).waitFor();
  }

  private flagSwitch() {
    return this.page.getByRole("switch", { name: `${this.task.prefix}prod/flags/cart` });
  }

  /** Opening and closing an editor must change nothing. */
  async checkCells(): Promise<void> {
    const { page } = this;
    await go(page, this.shop.table);
    await until(async () => (await this.flagSwitch().isChecked()) === this.isFlagOn);
    for (const [name, value] of this.drafted) {
      await sees(cell(page, name, "prod"), value ?? "Deleted");
      if (!value) continue;
      await cell(page, name, "prod").click();
      const input = VARIABLES.includes(name) ? field(cellEditor(page), "Value") : page.locator(".row-editor .document-form input");
      assert.equal(await input.inputValue(), value);
      await button(page, "Done").click();
    }
  }

  async reviewAndSave(): Promise<void> {
    const { page, task } = this;
    await button(bar(page), "Review").click();
    for (const [name, value] of this.drafted) {
      const change = dialog(page).locator(".draft-variable, section.card").filter({ hasText: new RegExp(name, "i") });
      await sees(change, value ?? /deleted/i);
    }
    await answer(page);
    await gone(bar(page));

    for (const [name, value] of this.drafted) {
      const isVariable = VARIABLES.includes(name);
      assert.equal(await task.world.get(`${task.prefix}prod/${isVariable ? "env/" : ""}${name}`), isVariable && value ? `"${value}"` : value);
      if (!value) await this.store("prod", name, "1");
      await sees(cell(page, name, "prod"), value ?? /^1$/);
    }
    assert.match((await task.world.get(`${task.prefix}prod/flags/cart`)) ?? "", this.isFlagOn ? /"defaultVariant": ?"on"/ : /cfgstore-off/);
    this.drafted.clear();
  }
}

test("random edits agree in the cell, the review and the store", { only: "cluster", slow: true }, async (task) => {
  const shop = await Shop.create(task);
  for (const environment of ["staging", "prod"]) {
    await shop.set(environment, Object.fromEntries(VARIABLES.map((name) => [name, "1"])));
    for (const name of SETTINGS) await task.world.put(`${task.prefix}${environment}/${name}`, "1");
    await task.world.cfgctl("flag", "init", `${task.prefix}${environment}/flags/cart`, "--on");
  }
  const editing = new Editing(task, shop, await shop.invite("editor"));

  // Each way is taken twice, in a random order.
  const waiting = [...Object.keys(editing.ways), ...Object.keys(editing.ways)];
  while (waiting.length) {
    await editing.copyProposal();
    await editing.checkCells();
    for (let step = 0; step < 3 && waiting.length; step++) {
      const [way = ""] = waiting.splice(waiting.indexOf(editing.choose(waiting)), 1);
      await editing.ways[way]?.().catch((error) => Promise.reject(new Error(`${way}, with the seed ${SEED}: ${error.stack}`)));
      await editing.checkCells();
    }
    await editing.reviewAndSave();
  }
});
