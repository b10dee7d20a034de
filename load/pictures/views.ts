/** The URLs of the dashboard's views for the sample house. */
import type { Page } from "playwright-core";
import { CAMERA, DEAD, METER, zigbee } from "./devices.ts";
import type { Names } from "./house.ts";

const addressOf = (view: string, open: Record<string, string> | [string, string][] = {}): string =>
  `#/${view}?${new URLSearchParams(open)}`;

/** For some views, the steps that open a dialog or expand a section after the page has loaded. */
export const STEPS: Readonly<Record<string, (page: Page) => Promise<void>>> = {
  async rule(page) {
    await page.getByRole("button", { name: "Tell me when" }).click();
    await page.getByLabel("Value", { exact: true }).fill("-1");
    await page.keyboard.press("Enter");
    await page.getByText("1 topic matches").waitFor();
  },
  alarms: (page) => page.locator(".alarm-topics summary").click(),
};

export function viewsOf({
  sensor,
  field,
  lamp,
  client,
  refused,
  consumer,
  bridge,
}: Names): Record<string, string> {
  const pins = [
    `${sensor.replace(/[^/]*$/, "+")}#${field}#?unit=%C2%B0C`,
    `${METER}#ENERGY.Total#?kind=counter&unit=kWh`,
    "solar/power#?kind=state&unit=W",
    `${DEAD}#temperature_C`,
  ];
  return {
    topics: addressOf("topics"),
    pins: addressOf("topics", [["range", "7d"], ...pins.map((pin): [string, string] => ["pin", pin])]),
    list: addressOf("topics", { sort: "bytes" }),
    camera: addressOf("topics", { topic: CAMERA }),
    discovery: addressOf("topics", { topic: "homeassistant/sensor/0x00158d0007e3a100/battery/config" }),
    search: addressOf("topics", { search: "lamp" }),
    sensor: addressOf("topics", { topic: sensor }),
    rule: addressOf("topics", { topic: sensor }),
    meter: addressOf("topics", { topic: METER, field: "ENERGY.Total", kind: "counter", unit: "kWh" }),
    doors: addressOf("topics", { topic: zigbee("Hall door"), field: "contact", range: "7d" }),
    lamp: addressOf("topics", { topic: lamp }),
    filter: addressOf("topics", { topic: "#" }),
    clients: addressOf("clients"),
    client: addressOf("clients", { client }),
    refused: addressOf("clients", { client: refused }),
    work: addressOf("work"),
    alarms: addressOf("alarms"),
    retention: addressOf("retention", { topic: METER }),
    schemas: addressOf("schemas"),
    consumer: addressOf("work", { consumer }),
    bridge: addressOf("work", { consumer: bridge }),
    cluster: addressOf("cluster"),
    users: addressOf("access"),
    grants: addressOf("access", { part: "grants" }),
    limits: addressOf("access", { part: "limits" }),
  };
}
