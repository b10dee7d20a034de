/** Tests the Revocations page of the Access tab. */
import { expect, it } from "vitest";
import { adminOf } from "../../integration/access/revocation-stage.ts";
import { adminPages } from "./admin-page.ts";

const open = adminPages();
const CA = "O=<b>Acme & Sons, CN=Device CA";

it("an administrator revokes a certificate, pages through the revocations, and undoes them", async () => {
  const ui = await open();
  await ui.logIn();
  const admin = adminOf(ui.node);
  await admin.trust();
  await admin.revoke({ id: "a&b c", until: "1h" });
  await ui.visit("access");
  await ui.page.getByRole("link", { name: "Revocations" }).tap();
  await ui.shows("main", "No certificate is revoked.");

  await ui.tap("Revoke a certificate");
  await ui.fill({ "Serial number": "0a:1b" });
  await ui.tap("Revoke");
  await ui.shows("dialog", "give the issuer too");
  await ui.fill({ CA });
  await ui.tap("Revoke");
  await ui.shows("[role=status]", "revoked the certificate 0a:1b, which no MQTT session has used");
  await ui.shows("table", CA);
  await ui.shows("table", "id a&b c");
  await ui.judge("revocations");

  for (const [empty, list] of [
    ["No certificate is revoked.", "revoked-certificates"],
    ["No token is revoked.", "revocations"],
  ] as const) {
    await ui.tap(/^Restore/);
    await ui.page.locator("dialog button.danger").tap();
    await ui.shows("main", empty);
    expect(Object.values(await admin.call(`GET /access/${list}`))).toEqual([[], null]);
  }

  const certificates = Array.from({ length: 26 }, (_, at) => ({ issuer: CA, serial: `AB${10 + at}` }));
  await admin.call("POST /access/revoked-certificates", { certificates });
  await ui.tap("Next");
  await ui.shows("table", "AB35");
});
