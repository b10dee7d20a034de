/** The service and the commands of docs/logins.md. They need curl and mosquitto's clients. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.js";
import { commandsIn } from "./doc-commands.js";
import { Shell } from "./shell.js";

it("the commands do what the page says", { timeout: 120_000 }, async () => {
  const shell = await Shell.open();
  const page = readText("docs/logins.md");
  writeFileSync(join(shell.folder, "logins.mjs"), shell.localised(/```js\n(.*?)```/s.exec(page)![1]!));
  expect(await shell.type(commandsIn(page).map(({ text }) => text))).toContain('"open"');
  const statusOf = (login: string, topic: string) =>
    shell.type([
      `curl -s -o /dev/null -w %{http_code} -u ${login} http://127.0.0.1:8080/topics/${topic}/messages`,
    ]);
  expect(await statusOf("ana:coconut", "other")).toBe("403");
  for (const login of ["ana:wrong", "nobody:coconut", "ana:"])
    expect(await statusOf(login, "acme")).toBe("401");
});
