import { post, Server, type Ui, World } from "./world";

/** The embedded store without users, behind `cfgctl ui`. */
export class Embedded extends World {
  readonly name = "embedded";
  readonly server = new Server(["--bcrypt-cost=4"]);
  private console?: Ui;

  address(): Promise<string> {
    this.console ??= this.ui();
    return this.console.address();
  }

  async start(): Promise<void> {
    await this.server.start();
  }

  async stop(): Promise<void> {
    await Promise.all([this.console?.kill(), this.server.kill()]);
  }

  async killLeader(): Promise<void> {
    await this.server.kill();
    await this.start();
  }

  protected flags(): string[] {
    // A store that cfgctl has started would outlive the tests.
    return [`--data-dir=${this.server.dataDir}`, "--no-start"];
  }

  protected post(path: string, body: object, headers: object) {
    return post({ socketPath: this.server.socket }, path, body, headers);
  }
}
