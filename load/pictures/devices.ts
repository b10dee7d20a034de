/** The topics of a house and what is published on them. Pure. */

export type Reading = readonly [topic: string, payload: string | object];

/** Its chart is in the README's picture. */
export const METER = "home/energy/meter";

const ROOMS = ["bathroom", "bedroom", "hall", "kitchen", "living-room", "nursery", "office"];

const rounded = (value: number, digits = 1): number => Number(value.toFixed(digits));

function roomStates(room: string, at: number): readonly Reading[] {
  const isOn = at % 3 !== 1;
  return [
    [`home/${room}/lamp`, isOn ? { state: "ON", brightness: 110 + 20 * at } : { state: "OFF" }],
    [`home/${room}/blind`, String(100 - 25 * (at % 4))],
    [`home/${room}/window`, at === 3 ? "open" : "closed"],
    [`home/${room}/motion`, String(at % 4 === 3)],
    [`home/${room}/heating`, { mode: "auto", target: 19 + (at % 3), valve: 12 * at }],
  ];
}

/** Published once, and retained. */
export const STATES: readonly Reading[] = [
  ...ROOMS.flatMap(roomStates),
  ["home/energy/battery", { charge: 78, state: "charging" }],
  ["home/energy/tariff", "0.27"],
  ["home/garage/door", "closed"],
  ["home/garage/wallbox", { plugged: true, current: 0 }],
  ["home/garden/soil", { moisture: 41, battery: 88 }],
  ["home/garden/sprinkler", "OFF"],
  ["home/garden/lamp", { state: "OFF" }],
  ["home/front-door/lock", "locked"],
  ["home/front-door/alarm", "disarmed"],
  ["people/ana", "home"],
  ["people/rui", "away"],
  ["weather/now", { temperature: 14.2, wind: 18, sky: "cloudy" }],
  ["weather/sunset", "18:42"],
  ["zigbee2mqtt/bridge/state", { state: "online" }],
];

/** The climate of one room after another. */
export function climateAt(step: number, random: () => number): Reading {
  const at = step % ROOMS.length;
  const temperature = rounded(19.5 + 0.4 * at + Math.sin(step / 40) + 0.1 * random());
  return [
    `home/${ROOMS[at]}/climate`,
    { temperature, humidity: 44 + at + Math.round(random()), battery: 97 - 5 * at },
  ];
}

/** `share` runs from 0 to 1 over the history: a kettle comes and goes, and then a heat pump starts. */
export function energyAt(share: number, random: () => number): readonly Reading[] {
  const rise = (from: number, width: number): number => 1 / (1 + Math.exp((from - share) / width));
  const kettle = 1_750 * (rise(0.2, 0.006) - rise(0.38, 0.006));
  const heatPump = (950 + 140 * Math.sin(share * 30)) * rise(0.6, 0.025);
  const power = Math.round(310 + kettle + heatPump + 60 * random());
  const voltage = rounded(231.5 - power / 900 + 0.4 * random());
  return [
    [METER, { power, voltage, today: rounded(7.42 + share / 50, 2) }],
    ["home/energy/solar", String(Math.round(1_420 + 200 * Math.sin(share * 9) + 30 * random()))],
  ];
}
