/** Runs the example login service and the commands of docs/security/logins.md. They need curl, nginx and mosquitto's clients. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { readText } from "../../tidy/source.ts";
import { bearer, boards, expectDocumentedFit, nodeWithIssuer, tokenWith } from "../access/boards.ts";
import { commandsIn } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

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

it("nginx passes the documented number of boards by default, and 200 with the documented setting", async (context) => {
  const nginx = findProgram("nginx") ?? context.skip("nginx is not installed here");
  const node = await nodeWithIssuer();
  const folder = testDirectory("nginx");
  const fitsWith = async (setting: string) => {
    const port = await freePort();
    const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (use) => `${use}_temp_path ${use};`,
    );
    writeFileSync(
      join(folder, `${port}.conf`),
      `daemon off; master_process off; pid ${port}.pid; error_log stderr; events {}
      http { access_log off; ${paths.join(" ")} ${setting}
        server { listen 127.0.0.1:${port}; location / { proxy_pass ${node.url}; } } }`,
    );
    const proxy = await Child.start(nginx, ["-p", folder, "-c", `${port}.conf`], {});
    onTestFinished(async () => void (await proxy.stop()));
    await expect.poll(() => accepts(port), { timeout: PATIENCE_MS }).toBe(true);
    return async (grants: readonly unknown[]): Promise<boolean> => {
      const response = await fetch(`http://127.0.0.1:${port}/login`, {
        headers: bearer(await tokenWith(grants)),
      });
      await response.arrayBuffer();
      return response.ok;
    };
  };
  await expectDocumentedFit("nginx", await fitsWith(""));
  const setting = /`(large_client_header_buffers .*?)`/.exec(
    readText("docs/reference/identity-providers.md"),
  )![1];
  const fits = await fitsWith(`${setting};`);
  expect(await fits(boards(200))).toBe(true);
});
