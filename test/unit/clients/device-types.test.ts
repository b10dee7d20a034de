/** Tests the types of device that the dashboard offers, and checks that their permissions match the manual. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import {
  DEVICE_TYPES,
  type DeviceType,
  grantsOf,
} from "../../../clients/dashboard/src/access/device-types.ts";
import { mqttAddressOf } from "../../../clients/dashboard/src/command-lines.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";

it("the device types have exactly the grants in docs/devices/home.md", () => {
  const page = readFileSync(join(repositoryRoot(), "docs/devices/home.md"), "utf8");
  const documented = page.replaceAll("'", "").match(/(?<=^ {4}npx jangada grant ).*/gm);
  const offered = Object.entries<DeviceType>(DEVICE_TYPES).flatMap(([user, type]) =>
    grantsOf(type, true).map((grant) => [type.group ?? user, ...grant].join(" ")),
  );
  expect(offered.toSorted()).toEqual(documented?.toSorted());
});

it.each([
  ["http://pi.example:8080/", {}, "mqtt://pi.example:1884"],
  ["http://[2001:db8::1]/", {}, "mqtt://[2001:db8::1]:1884"],
  ["https://pi.example/", { mqttsPort: 8883 }, "mqtts://pi.example:8883"],
  ["https://pi.example/broker/", { mqttAdvertise: "mqtt.example:21883" }, "mqtt://mqtt.example:21883"],
])(
  "on the page %s with %j, the generated zigbee2mqtt configuration has the node's MQTT address",
  (home, facts, server) => {
    const address = mqttAddressOf(
      new URL(home),
      { mqttPort: 1884, mqttAdvertise: null, ...facts },
      "mqttsPort" in facts,
    );
    expect(DEVICE_TYPES.zigbee2mqtt.settings({ ...address, user: "007", password: "-x" })).toEqual({
      "configuration.yaml": `mqtt:\n  server: "${server}"\n  user: "007"\n  password: "-x"`,
    });
  },
);
