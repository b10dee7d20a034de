/** Tests docs/recipes/mosquitto-bridge.conf with a real mosquitto. Each message, retained or not, must reach the other side once. */
import { writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { eventually } from "../../support/eventually.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { readText } from "../../tidy/source.ts";
import { Admin } from "../clients/closed-node.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";

const STATE = "$SYS/broker/connection/bridge-site-7/state";
const RETAINED = { qos: 1, retain: true } as const;
const NUMBERS = Array.from({ length: 30 }, (_, number) => number);

const movingOver = (recipe: string): string =>
  recipe.replace(/^topic .*\n/gm, "").replace(/^#topic/m, "topic");

/** Variants of the recipe. `prefix` is the prefix of the site's topics in Jangada. */
const FORMS = {
  unchanged: { edit: (recipe: string) => recipe, prefix: "site-7/" },
  "with its migration line": { edit: movingOver, prefix: "" },
  "with its migration line and a clean session": {
    edit: (recipe: string) => movingOver(recipe).replace("cleansession false", "cleansession true"),
    prefix: "",
  },
};

/** Removes the duplicate retained messages that mosquitto itself queues for a persistent session, as the recipe describes. */
function withoutCopies(heard: readonly string[]): string[] {
  return heard.filter((line, at) => !/sensors\/\d+ old/.test(line) || heard.indexOf(line) === at);
}

async function listener(url: string, filter: string, options: object = {}) {
  const client = await mqttAt(url, options);
  const heard: string[] = [];
  client.on("message", (topic, payload, { retain }) =>
    heard.push(`${topic} ${payload}${retain ? " retained" : ""}`),
  );
  await client.subscribeAsync(filter, { qos: 1, rap: true });
  return { client, heard };
}

async function startMosquitto(program: string, file: string, port: number): Promise<Child> {
  const mosquitto = await Child.start(program, ["-c", file]);
  onTestFinished(async () => void (await mosquitto.stop()));
  await vi.waitUntil(() => accepts(port), PATIENCE_MS);
  return mosquitto;
}

it.for(Object.entries(FORMS))(
  "the recipe %s delivers each message once in both directions",
  async ([, { edit, prefix }], { skip }) => {
    const program = findProgram("mosquitto") ?? skip("mosquitto is not installed here");
    const { node, folder, close } = await startTlsNode();
    onTestFinished(close);
    const admin = await Admin.close(`http://${node.http}`);
    const { password } = await admin.addUser("site-7", `${prefix}#`);
    if (prefix !== "") await admin.grant("site-7", STATE, ["write"]);
    const asRoot = { username: "root", password: admin.account.password };
    const port = await freePort();
    const [siteUrl, centreUrl] = [`mqtt://127.0.0.1:${port}`, `mqtt://${node.mqtt}`];
    const file = join(folder, "bridge.conf");
    const recipe =
      `user ${userInfo().username}\npersistence_location ${folder}/\n${edit(readText("docs/recipes/mosquitto-bridge.conf"))}`
        .replace("listener 1888", `listener ${port}`)
        .replace(/^addresses .*/m, `addresses ${node.mqtt}`)
        .replaceAll("#remote_", "remote_")
        .replace("PASSWORD", password);

    // Both brokers have retained messages from before the bridge.
    writeFileSync(file, recipe.slice(0, recipe.indexOf("\nconnection ")));
    const alone = await startMosquitto(program, file, port);
    const device = await mqttAt(siteUrl);
    for (const number of NUMBERS) await device.publishAsync(`sensors/${number}`, "old", RETAINED);
    await device.endAsync();
    await alone.stop();
    const centre = await listener(centreUrl, "#", asRoot);
    for (const number of NUMBERS)
      await centre.client.publishAsync(`${prefix}commands/${number}`, "old", RETAINED);
    const monitor = await listener(centreUrl, STATE, asRoot);

    writeFileSync(file, recipe);
    const bridged = await startMosquitto(program, file, port);
    const site = await listener(siteUrl, "#");
    const all = NUMBERS.flatMap((number) => [
      `sensors/${number} old retained`,
      `commands/${number} old retained`,
    ]);
    const expectAll = () =>
      eventually(() => {
        expect(site.heard.toSorted()).toEqual(all.toSorted());
        const heard = recipe.includes("cleansession false") ? withoutCopies(centre.heard) : centre.heard;
        expect(heard.toSorted()).toEqual(all.map((line) => prefix + line).sort());
      });
    await expectAll();
    // Wait for each message on both sides before sending the next, so that an unwanted echo would show up between them.
    for (const [payload, retain] of [
      ["kept", true],
      ["passing", false],
      ["last", false],
    ] as const) {
      await site.client.publishAsync("sensors/new", payload, { qos: 1, retain });
      await centre.client.publishAsync(`${prefix}commands/new`, payload, { qos: 1, retain });
      for (const topic of ["sensors/new", "commands/new"])
        all.push(`${topic} ${payload}${retain ? " retained" : ""}`);
      await expectAll();
    }

    expect(monitor.heard).toEqual([`${STATE} 1 retained`]);
    await bridged.stop("SIGKILL");
    await eventually(() => expect(monitor.heard).toEqual([`${STATE} 1 retained`, `${STATE} 0 retained`]));
  },
);
