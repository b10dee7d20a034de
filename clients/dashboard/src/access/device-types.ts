/** The types of device that the dashboard can add. A test keeps their grants equal to those of docs/devices/home.md. */
import type { MqttAddress } from "../command-lines.ts";

type DeviceGrant = readonly [permissions: "read" | "write" | "read,write", filter: string];

interface Connection extends MqttAddress {
  readonly user: string;
  readonly password: string;
}

export interface DeviceType {
  readonly label: string;
  /** The group that the device joins and that gets the grants. Without one, its user gets them. */
  readonly group?: string;
  readonly grants: readonly DeviceGrant[];
  /** Matches the names whose topics other devices listen to. A device with such a name could command them. */
  readonly reserved?: RegExp;
  /** A grant that is added only if the administrator ticks the checkbox with this label. */
  readonly optional?: { readonly label: string; readonly grant: DeviceGrant };
  /** The filters of the device's readings, in which `%u` stands for its name. */
  readonly readings?: readonly string[];
  /** Tells the user where to enter the settings. */
  readonly instructions: string;
  /** Returns the settings to paste, under the names that the device uses for them. */
  readonly settings: (connection: Connection) => Readonly<Record<string, string>>;
}

export function grantsOf({ grants, optional }: DeviceType, hasOptional: boolean): readonly DeviceGrant[] {
  return hasOptional && optional !== undefined ? [...grants, optional.grant] : grants;
}

const serverOf = ({ host, port }: MqttAddress): string =>
  `${host.includes(":") ? `[${host}]` : host}:${port}`;

export const DEVICE_TYPES = {
  generic: {
    label: "Any MQTT device",
    group: "@devices",
    grants: [
      ["read,write", "devices/%u/#"],
      ["write", "homeassistant/+/%u/#"],
      ["read", "homeassistant/status"],
    ],
    readings: ["devices/%u/#"],
    instructions: "Enter these in the device's MQTT settings. Its topics must begin with the prefix.",
    settings: ({ host, port, user, password }) => ({
      Host: host,
      Port: port,
      User: user,
      Password: password,
      Prefix: `devices/${user}`,
    }),
  },
  tasmota: {
    label: "Tasmota",
    group: "@tasmota",
    reserved: /^tasmotas$|_fb$/,
    grants: [
      ["read,write", "cmnd/%u/#"],
      ["write", "stat/%u/#"],
      ["write", "tele/%u/#"],
      ["read", "cmnd/tasmotas/#"],
      ["read", "cmnd/%c_fb/#"],
      ["write", "tasmota/discovery/#"],
    ],
    readings: ["tele/%u/#", "stat/%u/#"],
    instructions: "Enter these under Configure MQTT. Leave Full Topic as it is.",
    settings: ({ host, port, user, password }) => ({
      Host: host,
      Port: port,
      User: user,
      Password: password,
      Topic: user,
    }),
  },
  shelly: {
    label: "Shelly",
    group: "@shelly",
    reserved: /^(?:command|announce)$/,
    grants: [
      ["read,write", "shellies/%u/#"],
      ["read", "shellies/command"],
      ["write", "shellies/announce"],
    ],
    optional: {
      label:
        "Let Shellys reply to RPC calls. They can then also command any Shelly whose prefix has no slash.",
      grant: ["write", "+/rpc"],
    },
    readings: ["shellies/%u/#"],
    instructions:
      "Enter these in its MQTT settings. On a first-generation Shelly, omit “shellies/” from the prefix.",
    settings: (connection) => ({
      Server: serverOf(connection),
      Username: connection.user,
      Password: connection.password,
      Prefix: `shellies/${connection.user}`,
    }),
  },
  zigbee2mqtt: {
    label: "zigbee2mqtt",
    grants: [
      ["read,write", "zigbee2mqtt/#"],
      ["read,write", "homeassistant/#"],
    ],
    readings: ["zigbee2mqtt/#"],
    instructions: "Put this in zigbee2mqtt's configuration, and restart it.",
    settings: (connection) => ({
      "configuration.yaml": [
        "mqtt:",
        `  server: "${connection.isTls ? "mqtts" : "mqtt"}://${serverOf(connection)}"`,
        `  user: ${JSON.stringify(connection.user)}`,
        `  password: ${JSON.stringify(connection.password)}`,
      ].join("\n"),
    }),
  },
  homeassistant: {
    label: "Home Assistant",
    grants: [["read,write", "#"]],
    instructions: "Add the MQTT integration under Settings, Devices & services, and enter these.",
    settings: ({ host, port, user, password }) => ({
      Broker: host,
      Port: port,
      Protocol: "5",
      Username: user,
      Password: password,
      "Keep alive": "15",
    }),
  },
} as const satisfies Record<string, DeviceType>;
