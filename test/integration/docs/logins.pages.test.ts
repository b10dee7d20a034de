/** Runs the example login service and the commands of docs/security/logins.md. They need curl and mosquitto's clients. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.js";
import { commandsIn } from "./doc-commands.js";
import { Shell } from "./shell.js";

const page = readText("docs/security/logins.md");
const service = /```js\n(.*?)```/s.exec(page)![1]!;
const commands = commandsIn(page).map(({ text }) => text);

it("the commands of docs/security/logins.md work as documented", { timeout: 120_000 }, async () => {
  const shell = await Shell.open();
  writeFileSync(join(shell.folder, "logins.mjs"), shell.localised(service));
  expect(await shell.type(commands)).toContain('"open"');
  const statusOf = (login: string, topic: string) =>
    shell.type([
      `curl -s -o /dev/null -w %{http_code} -u ${login} http://127.0.0.1:8080/topics/${topic}/messages`,
    ]);
  expect(await statusOf("ana:coconut", "other")).toBe("403");
  for (const login of ["ana:wrong", "nobody:coconut", "ana:"])
    expect(await statusOf(login, "acme")).toBe("401");
});

it("the example service does not let a customer's name act as a placeholder", {
  timeout: 120_000,
}, async () => {
  const shell = await Shell.open();
  writeFileSync(join(shell.folder, "logins.mjs"), shell.localised(service.replace('"acme"', '"%c"')));
  await shell.type(commands.slice(0, 2));
  const publish = (topic: string) =>
    shell.type([`mosquitto_pub -V 5 -i acme -u ana -P coconut -t ${topic} -m open -q 1`]);
  expect(await publish("acme/door")).toContain("Not authorized");
  expect(await publish("%c/door")).toBe("");
});
