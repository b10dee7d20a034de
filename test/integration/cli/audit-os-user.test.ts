/** Tests that the audit log names the operating system user who ran a command with the node's local admin secret. */
import { userInfo } from "node:os";
import { expect, it } from "vitest";
import { OS_USER_HEADER } from "../../../src/services/security/local-secret.ts";
import { asLocalAdministrator, started } from "../edges/stage.ts";
import { run } from "./support.ts";

it("an audit line names the OS user who ran the command, also under sudo and when adding the first user", async () => {
  const { dataDir, lines, url } = await started();
  const addUser = async (name: string, sudoUser: string): Promise<void> => {
    const env = { SUDO_USER: sudoUser, DOAS_USER: "" };
    const { code, stderr } = await run(["user", "add", name, "--url", url, "--data-dir", dataDir], { env });
    expect(code, stderr).toBe(0);
  };
  await addUser("first", "ana");
  await addUser("second", "CORP\\zoë 李");
  await addUser("third", "");
  expect(lines.filter(({ msg }) => msg === "audit")).toMatchObject([
    { osUser: "ana" },
    { user: "@local", osUser: "CORP\\zoë 李" },
    { user: "@local", osUser: userInfo().username },
  ]);
});

it("the audit log truncates a very long OS user name, and omits it when the request has a user's own credentials", async () => {
  const node = await started();
  const password = "a long enough password";
  const addUser = async (name: string, credentials: Record<string, string>): Promise<void> => {
    const headers = { ...credentials, "content-type": "application/json", [OS_USER_HEADER]: "%".repeat(999) };
    const body = JSON.stringify({ name, password, groups: ["@admins"] });
    const response = await fetch(`${node.url}/access/users`, { method: "POST", headers, body });
    expect(response.status, await response.text()).toBe(201);
  };
  await addUser("ana", asLocalAdministrator(node));
  await addUser("bob", { authorization: `Basic ${btoa(`ana:${password}`)}` });
  const audits = node.lines.filter(({ msg }) => msg === "audit");
  expect(audits.map((line) => line["osUser"])).toEqual(["%".repeat(256), undefined]);
});
