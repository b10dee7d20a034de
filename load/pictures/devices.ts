/** Generates the topics and readings of a house with Zigbee2MQTT, Home Assistant and Tasmota. */

export type Reading = readonly [topic: string, payload: string | object];

export const METER = "tele/meter/SENSOR";
/** The topic of a freezer that began to thaw, and whose sensor has been silent for the last few days. */
export const DEAD = "cellar/freezer";
export const CAMERA = "frigate/porch/snapshot";
export const zigbee = (device: string): string => `zigbee2mqtt/${device}`;

const HOUR_MS = 3_600_000;
/** The hour in which the meter was installed. */
const FIRST_HOUR = Date.UTC(2025, 0) / HOUR_MS;
const ROOMS = ["Bathroom", "Bedroom", "Garden", "Hall", "Kitchen", "Living room", "Nursery", "Office"];
/** Each of a room's three devices has five entities, which makes 120 discovery topics. */
const ENTITIES = {
  climate: ["battery", "humidity", "linkquality", "temperature", "voltage"],
  door: ["battery", "battery_low", "contact", "linkquality", "voltage"],
  lamp: ["brightness", "color_temp", "linkquality", "power_on_behavior", "state"],
};

const rounded = (value: number, digits = 1): number => Number(value.toFixed(digits));

function discoveryOf(room: string, at: number): readonly Reading[] {
  return Object.entries(ENTITIES).flatMap(([kind, entities], place) => {
    const [name, address] = [`${room} ${kind}`, `0x00158d0007e3a1${at}${place}`];
    return entities.map(
      (entity): Reading => [
        `homeassistant/sensor/${address}/${entity}/config`,
        {
          availability: [{ topic: zigbee("bridge/state"), value_template: "{{ value_json.state }}" }],
          device: { identifiers: [`zigbee2mqtt_${address}`], name },
          state_topic: zigbee(name),
          unique_id: `${address}_${entity}_zigbee2mqtt`,
          value_template: `{{ value_json.${entity} }}`,
        },
      ],
    );
  });
}

/** Messages that are published once, and retained. */
export const STATES: readonly Reading[] = [
  ...ROOMS.flatMap(discoveryOf),
  ["homeassistant/status", "online"],
  ["tele/meter/LWT", "Online"],
  [zigbee("bridge/state"), { state: "online" }],
];

/** A daily cycle, from -1 at 02:00 to 1 at 14:00. */
const daylightAt = (hours: number): number => Math.sin(((hours - 8) * Math.PI) / 12);
const weatherAt = (hours: number): number => Math.sin(hours / 41) + 0.5 * Math.sin(hours / 17);

function roomAt(room: string, at: number, hours: number, random: () => number): readonly Reading[] {
  const [mean, swing] = room === "Garden" ? [9, 3.5] : [19.5 + 0.3 * at, 0.8];
  const warmth = daylightAt(hours) + weatherAt(hours + 9 * at);
  const [battery, voltage] = [100 - 4 * at, 3_025 - 10 * at];
  const linkquality = 90 + Math.round(40 * random());
  const climate = {
    battery,
    humidity: rounded(52 + at - 3 * warmth + random()),
    linkquality,
    temperature: rounded(mean + swing * warmth + 0.2 * random()),
    voltage,
  };
  const lamp = {
    brightness: 110 + 20 * at,
    color_mode: "color_temp",
    color_temp: 370,
    linkquality,
    power_on_behavior: "previous",
    state: (hours + 2 * at) % 24 > 18 ? "ON" : "OFF",
    update: { installed_version: 587_814_449, latest_version: 587_814_449, state: "idle" },
  };
  const door = (contact: boolean): Reading => [
    zigbee(`${room} door`),
    { battery, battery_low: false, contact, linkquality, voltage },
  ];
  return [
    [zigbee(`${room} climate`), climate],
    ...(random() < 0.3 ? [[zigbee(`${room} lamp`), lamp] as const] : []),
    ...(random() < 0.03 ? [door(false), door(true)] : []),
  ];
}

/** Returns the readings that the devices report at the given time. */
export function readingsAt(atMs: number, random: () => number): readonly Reading[] {
  const hours = atMs / HOUR_MS;
  const cooking = [7, 19].includes(Math.floor(hours % 24)) ? 1_700 * random() : 0;
  const power = Math.round(620 - 190 * weatherAt(hours) + 120 * daylightAt(hours) + cooking + 90 * random());
  const energy = {
    Total: rounded(0.7 * (hours - FIRST_HOUR) + 6 * weatherAt(hours / 0.6), 2),
    Today: rounded(0.7 * (hours % 24), 2),
    Power: power,
    Voltage: 232 - Math.round(power / 700),
  };
  // The sensor reads a few watts of noise even at night, so the dashboard suggests its chart at any hour.
  const noise = random();
  const sunshine = Math.max(0, daylightAt(hours + 1) - 0.2);
  const solar = sunshine * (2_000 + 800 * weatherAt(hours) + 300 * noise) + 4 * noise;
  return [
    ...ROOMS.flatMap((room, at) => roomAt(room, at, hours, random)),
    [METER, { Time: new Date(atMs).toISOString().slice(0, 19), ENERGY: energy }],
    ["solar/power", String(Math.round(solar))],
  ];
}
