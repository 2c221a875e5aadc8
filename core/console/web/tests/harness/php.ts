import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { get } from "node:http";
import { built, installed, Process, REPOSITORY, temporaryDirectory } from "./processes";
import { TIMEOUT_MS, until } from "./wait";
import type { Server } from "./world";

/** A pool of php-fpm with one worker behind nginx, on the host of a server. */
export class Php {
  private readonly dir = temporaryDirectory();
  private readonly processes: Process[];

  /** Each request runs `code`, which finds its client in `$config`. */
  constructor(server: Server, pool: string, code: string) {
    const { dir } = this;
    writeFileSync(`${dir}/index.php`, `<?php $config = new Cfgstore\\Client(); ${code}`);
    const settings = [
      "[global]",
      `error_log=${dir}/fpm.log`,
      `[${pool}]`,
      `listen=${dir}/fpm.sock`,
      "pm=static",
      "pm.max_children=1",
    ];
    writeFileSync(`${dir}/fpm.conf`, settings.join("\n"));
    const paths = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"].map((kind) => `${kind}_temp_path ${dir}/temp;`);
    writeFileSync(
      `${dir}/nginx.conf`,
      `daemon off; master_process off; pid ${dir}/nginx.pid; events {}
      http { access_log off; ${paths.join(" ")}
        server { listen unix:${dir}/http.sock;
          location / { fastcgi_pass unix:${dir}/fpm.sock;
            fastcgi_param SCRIPT_FILENAME ${dir}/index.php; fastcgi_param REQUEST_METHOD GET; } } }`,
    );
    const ini = [
      `extension=${built("cfgstore.so")}`,
      `cfgstore.endpoints=unix://${server.socket}`,
      "cfgstore.autostart=0",
      `cfgstore.timeout=${TIMEOUT_MS / 1000}`,
    ];
    const flags = ["-n", "--nodaemonize", "--allow-to-run-as-root", ...ini.flatMap((setting) => ["-d", setting])];
    const fpm = execFileSync(`${REPOSITORY}/scripts/find-program.sh`, ["php-fpm"], { encoding: "utf8" }).trim();
    this.processes = [
      new Process(fpm, [...flags, "-y", `${dir}/fpm.conf`]),
      new Process(installed("nginx"), ["-c", `${dir}/nginx.conf`, "-e", `${dir}/nginx.log`]),
    ];
  }

  /** Makes exactly one request that reaches PHP, and returns its status. */
  request(): Promise<number | undefined> {
    return until(async () => {
      const status = await new Promise<number | undefined>((done, fail) => {
        get({ socketPath: `${this.dir}/http.sock`, agent: false }, (response) => done(response.resume().statusCode)).on(
          "error",
          fail,
        );
      });
      return status !== 502 && status;
    });
  }

  stop = (): Promise<unknown> => Promise.all(this.processes.map((each) => each.kill()));
}
