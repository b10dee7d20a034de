/** Runs every command and subcommand of the built program against real nodes. */
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { commandNamed } from "./commands.ts";
import { node as httpServer, outcomeOf, PROGRAM, saying } from "./support.ts";

const TIMEOUT_MS = 900_000;

/** Runs command lines in one directory, and records them. Arguments are separated by spaces. */
class Shell {
  readonly lines: string[] = [];
  readonly env: Record<string, string> = {
    PATH: process.env["PATH"] ?? "",
    NODE_COMPILE_CACHE: process.env["NODE_COMPILE_CACHE"] ?? "",
  };
  readonly #directory = testDirectory("every-command");

  write(file: string, content: string): void {
    writeFileSync(join(this.#directory, file), content, { mode: 0o600 });
  }

  start(line: string) {
    this.lines.push(line);
    const options = { cwd: this.#directory, env: this.env };
    const child = spawn(process.execPath, [PROGRAM, ...line.split(" ")], options);
    const ended = outcomeOf(child);
    const stop = async (): Promise<void> => {
      child.kill();
      await ended;
    };
    onTestFinished(stop);
    return { child, ended, stop };
  }

  /** Expects the command to succeed and to print `expected`, and resolves with its standard output. */
  async run(line: string, expected = "", input = ""): Promise<string> {
    const { child, ended } = this.start(line);
    child.stdin.end(input);
    const { code, stdout, stderr } = await ended;
    expect.soft(code, `${line}\n${stdout}${stderr}`).toBe(0);
    expect.soft(`${stdout}${stderr}`, line).toContain(expected);
    return String(stdout);
  }
}

async function groups(shell: Shell): Promise<void> {
  const group = "$share/billing/orders";
  await shell.run(`share add ${group}`);
  await shell.run("pub orders first");
  const worker = await connectAsync(shell.env["JANGADA_MQTT_URL"] ?? "", {
    protocolVersion: 5,
    customHandleAcks: (_topic, _payload, _packet, respond) => respond(0x99),
  });
  await worker.subscribeAsync(group, { qos: 1 });
  await expect.poll(() => shell.run(`share dead ${group}`)).toContain("orders");
  await worker.endAsync();
  const [id] = (await shell.run(`share dead ${group}`)).split("\t");
  await shell.run(`share job ${group} ${id}`, "first");
  await shell.run(`share failing ${group}`);
  await shell.run(`share redrive ${group}`, "1 dead letter");
  await shell.run(`share discard ${group} --all`);
  await shell.run(`share seek ${group} latest --yes`);
  await shell.run(`share show ${group}`, "orders");
  await shell.run(`share rm ${group} --yes`);
}

async function messages(shell: Shell): Promise<void> {
  await shell.run("topics create heat");
  await shell.run("pub heat 21.5");
  await shell.run("sub heat --last 1 --count 1", "21.5");
  await shell.run("history heat", "21.5");
  await shell.run("series heat --step 1h --zone Europe/Berlin", "21.5");
  await shell.run("topics ls", "heat");
  await shell.run("topics show heat", "heat");
  await shell.run("topics export heat", "21.5");
  await shell.run("retention set heat --age 30d --yes");
  await shell.run("retention ls", "heat");
  await shell.run("retention why heat", "heat");
  await shell.run("retention apply --yes");
  await shell.run("retention rm heat --yes");
  await shell.run("schema check heat -", "none is invalid", "true");
  await shell.run("schema set heat -", "set the schema", '{ "type": "number" }');
  await shell.run("schema ls", "heat");
  await shell.run("schema show heat", "number");
  await shell.run("schema rm heat");
  await shell.run("alarm set warm heat --silent 1h");
  await shell.run("pub heat 22");
  await shell.run("alarm ls", "warm");
  await shell.run("alarm mute warm --for 1h");
  await shell.run("alarm forget warm heat");
  await shell.run("alarm rm warm");
  await shell.run("topics delete heat");
  await shell.run("topics erase");
  await shell.run("pub lamp off --cron @yearly --zone Europe/Berlin --key night");
  await shell.run("delayed ls", "night");
  await shell.run("delayed rm lamp night");
  await shell.run("pub lamp off --delay 1h");
  await shell.run("delayed clear lamp --yes");
  await shell.run("presence clients on");
  await shell.run("chat lobby --name ana", "", "hello\n");
  await shell.run("history # --last 20", "hello");
  await shell.run("bench --time 200ms --clients 2");
}

async function sessions(shell: Shell, mqttUrl: string): Promise<void> {
  const client = await connectAsync(mqttUrl, { clientId: "boiler", clean: false });
  await client.endAsync();
  await shell.run("clients ls", "boiler");
  await shell.run("clients show boiler", "It ended the connection itself.");
  await shell.run("pub boiler/mode eco");
  await shell.run("trace boiler/mode --client boiler", "no_subscription");
  await shell.run("sessions ls", "boiler");
  await shell.run("sessions show boiler", "boiler");
  await shell.run("sessions rm boiler --yes");
}

async function consumers(shell: Shell): Promise<void> {
  await shell.run("consumer add echo questions");
  const responder = shell.start("sub --consumer echo --exec cat --respond");
  await shell.run("request questions ping --timeout 60s", "ping");
  await responder.stop();

  await shell.run("consumer add mail letters --backoff 1h");
  await shell.run("pub letters first");
  const worker = shell.start("sub --consumer mail --exec false");
  await expect.poll(() => shell.run("consumer failing mail")).toContain("letters");
  const [id] = (await shell.run("consumer failing mail")).split("\t");
  await shell.run(`consumer job mail ${id}`, "first");
  await shell.run(`consumer discard mail ${id}`);
  await shell.run("consumer set mail --max-attempts 1");
  await shell.run("pub letters second");
  await expect.poll(() => shell.run("consumer dead mail")).toContain("letters");
  await worker.stop();
  await shell.run("consumer redrive mail");
  await shell.run("consumer pause mail");
  await shell.run("consumer seek mail latest --yes");
  await shell.run("consumer resume mail");
  await shell.run("consumer ls", "mail");
  await shell.run("consumer show mail", "letters");
  await shell.run("consumer rm mail --yes");

  const webhook = await httpServer((_, response) => response.end());
  await shell.run(`consumer add crm orders --to ${webhook.url}`);
  await shell.run("consumer rotate crm");
  await shell.run("consumer test crm");
  expect.soft(webhook.seen).toHaveLength(1);
}

async function imports(shell: Shell): Promise<void> {
  shell.write("meter.csv", "time,Wh\n2024-01-01T00:00:00Z,4711\n");
  shell.write("meter.lp", "energy Wh=815 1704067200000000000\n");
  await shell.run("import csv meter.csv --topic meters/csv");
  await shell.run("import influx meter.lp --topic meters/influx");
  shell.write("meters.ndjson", await shell.run("import export meters/#", "4711"));
  await shell.run("import rm meters/# --yes");
  await shell.run("import json meters.ndjson");
  await shell.run("import ls", "meters/influx");
  shell.write("mosquitto.conf", "listener 1883 127.0.0.1\nallow_anonymous true\n");
  await shell.run("import mosquitto mosquitto.conf --out imported.yaml");
}

async function access(shell: Shell): Promise<void> {
  await shell.run("user add admin");
  await shell.run("user add ana");
  await shell.run("user passwd ana");
  await shell.run("user join ana @staff");
  await shell.run("user limit ana --connections 2");
  await shell.run("user show ana", "staff");
  await shell.run("user leave ana @staff");
  await shell.run("user block ana");
  await shell.run("user unblock ana");
  await shell.run("grant ana read news/#");
  await shell.run("access why ana read news/1", "news/#");
  await shell.run("deny add ana read news/1");
  await shell.run("deny ls", "news/1");
  await shell.run("deny rm ana read news/1");
  await shell.run("revoke ana read news/#");
  await shell.run("share set ingest --order topic");
  await shell.run("share ls", "ingest");
  await shell.run("ticket news/#");
  shell.write("access.yaml", await shell.run("access export", "ana"));
  await shell.run("user rm ana");
  await shell.run("access apply access.yaml");
  await shell.run("user ls", "ana");
  shell.write("acl", "user ana\ntopic read weather\n");
  await shell.run("access import --acl acl");
  shell.write("shop.key", "0123456789abcdef".repeat(4));
  await shell.run("issuer add shop --audience jangada --algorithms HS256 --keys shop.key");
  await shell.run("issuer set shop --allow-delayed");
  await shell.run("issuer ls", "shop");
  await shell.run("token revoke --issuer shop --id leaked --until 1h");
  await shell.run("token ls", "leaked");
  await shell.run("token restore --issuer shop --id leaked");
  await shell.run("certs revoke --serial 0A1B --issuer CN=devices");
  await shell.run("certs revoked", "0A1B");
  await shell.run("certs restore --serial 0A1B");
  await shell.run("issuer rm shop");
}

async function membership(shell: Shell, url: string): Promise<void> {
  await shell.run(`cluster add 3 127.0.0.1:${await freePort()} --learner`);
  await shell.run("cluster remove 3");
  const ports = `--mqtt-port 0 --http-port 0 --peer-port ${await freePort()}`;
  const second = shell.start(`serve --data-dir second --node-id 2 --join ${url} --learner ${ports}`);
  await saying(second.child.stdout, '"ready"');
  await shell.run("cluster status", "learner");
  await shell.run("cluster promote 2");
  await shell.run("cluster transfer 2");
  await shell.run("cluster remove 2");
  await second.stop();
}

/** Resolves with the commands that the help lists, each with every subcommand that it has. */
async function allCommands(shell: Shell): Promise<string[]> {
  const names = (await shell.run("--help")).match(/(?<=^ {2}jangada )\w[\w-]*/gm)!;
  return names.flatMap((name) => {
    const verbs = [...(commandNamed(name).verbs?.words.keys() ?? [])];
    return [name, ...verbs.map((verb) => `${name} ${verb}`)];
  });
}

it("every command succeeds with ordinary arguments", { timeout: TIMEOUT_MS }, async () => {
  const shell = new Shell();
  const [http, mqtt, peer] = [await freePort(), await freePort(), await freePort()];
  const [url, mqttUrl] = [`http://127.0.0.1:${http}`, `mqtt://127.0.0.1:${mqtt}`];
  const first = shell.start(
    `serve --node-id 1 --initial-cluster 1=127.0.0.1:${peer} --http-port ${http} --mqtt-port ${mqtt} --peer-port ${peer}`,
  );
  await saying(first.child.stdout, '"ready"');
  Object.assign(shell.env, { JANGADA_URL: url, JANGADA_MQTT_URL: mqttUrl });

  await shell.run(`doctor --url ${url}`);
  await shell.run("top --count 1");
  await shell.run("damage ls");
  await shell.run("damage give-up --yes");
  await membership(shell, url);
  await messages(shell);
  await groups(shell);
  await sessions(shell, mqttUrl);
  await consumers(shell);
  await imports(shell);
  await access(shell);
  await shell.run("backup monday.backup");
  // A node can be recovered only if its cluster has another member.
  await shell.run(`cluster add 4 127.0.0.1:${await freePort()} --learner`);
  await first.stop();

  await shell.run("backup verify monday.backup");
  await shell.run("restore monday.backup --data-dir restored");
  await shell.run("recover --yes");
  await shell.run("certs init --names localhost");
  await shell.run("certs client boiler");
  await shell.run("certs renew boiler");
  for (const name of ["bash", "zsh", "fish"]) await shell.run(`completion ${name}`, "jangada");
  await shell.run("--version", "behaviour");

  const hasRun = (command: string): boolean =>
    shell.lines.some((line) => `${line} `.startsWith(`${command} `));
  const missing = (await allCommands(shell)).filter((command) => !hasRun(command));
  expect(missing, "commands to add to this test").toEqual([]);
});
