/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * The customer's web page, which connects directly to the broker. It subscribes to the topics of all
 * customers, and the broker delivers only those that the logged-in user may read.
 */
import { Jangada, JangadaError, onLoginChange } from "jangada";

const MONTH_MS = 30 * 86_400_000;
const CHART_MS = 60_000;

const jangada = new Jangada(await (await fetch("/broker")).text(), { withCredentials: true });
/** @type {Map<string, ReturnType<typeof addCard>>} */
const cards = new Map();

/** @type {(selector: string, within?: ParentNode) => HTMLInputElement} */
const find = (selector, within = document) =>
  /** @type {HTMLInputElement} */ (within.querySelector(selector));
/** @type {(celsius: unknown) => string} */
const degrees = (celsius) => (Number.isFinite(celsius) ? `${Number(celsius).toFixed(1)} °C` : "–");
/** @type {(text: string) => void} */
const tell = (text) => find("#status").replaceChildren(text);

onLoginChange(() => location.reload());
find("#logout").onclick = () => jangada.logOut().catch(({ message }) => tell(message));
find("#login").onsubmit = (event) => {
  event.preventDefault();
  jangada
    .logIn(find("[name=user]").value, find("[name=password]").value)
    .catch(({ message }) => tell(message));
};

try {
  const { user } = await jangada.whoAmI();
  find(user === null ? "#login" : "#logout").hidden = false;
  if (user !== null) await follow(user);
} catch (error) {
  find("#login").hidden = false;
  tell(error instanceof JangadaError && error.status === 401 ? "Please log in again." : String(error));
}

/** @param {string} user */
async function follow(user) {
  const messages = jangada.subscribe(["customers/#", "$alarms/offline/#"], {
    retained: true,
    onConnection: ({ state }) => tell(state === "open" ? `You are ${user}.` : "Reconnecting…"),
  });
  for await (const message of messages) {
    // The last three topic levels are CUSTOMER/ROOM/KIND, as in `customers/bakery/shop/reading`. This also
    // holds for alarms, whose topic is `$alarms/offline/` followed by a thermostat's topic.
    const [customer, room = "", kind = ""] = message.topic.split("/").slice(-3);
    const path = `customers/${customer}/${room}`;
    const show = cards.get(path) ?? addCard(path, room);
    cards.set(path, show);
    show(message.topic.startsWith("$alarms/") ? "alarm" : kind, message);
  }
}

/**
 * Adds a thermostat's card to the page, and returns a function that updates the card from a message.
 * @param {string} path
 * @param {string} room
 */
function addCard(path, room) {
  const template = /** @type {HTMLTemplateElement} */ (document.getElementById("card"));
  const card = find("section", document.importNode(template.content, true));
  /** @type {(selector: string, text: string) => void} */
  const write = (selector, text) => find(selector, card).replaceChildren(text);
  /** @type {(action: Promise<string>) => Promise<void>} */
  const report = async (action) => write(".said", await action.catch(explain));
  write("h2", room);
  const later = [...find("#cards").children].find((other) => find("h2", other).textContent > room);
  find("#cards").insertBefore(card, later ?? null);

  const topic = `${path}/target`;
  const field = find("input", card);
  /** @type {string | null} The version of the target that is currently displayed. */
  let shown = null;
  /** @type {string | null | undefined} The version of the target when the user started typing. */
  let edited;
  field.oninput = () => {
    if (field.value === "") edited = undefined;
    else if (edited === undefined) edited = shown;
  };
  find("form", card).onsubmit = (event) => {
    event.preventDefault();
    const options = { retain: true, ifVersion: edited === undefined ? shown : edited };
    void report(jangada.publish(topic, { celsius: field.valueAsNumber }, options).then(() => "Saved."));
    field.value = "";
    edited = undefined;
  };
  // Changes the target temperature by `by` degrees. `update` retries if another browser tab changed the
  // temperature first, so no click is lost.
  /** @type {(by: number) => Promise<string>} */
  const step = (by) =>
    jangada
      .update(topic, (old) => ({ celsius: Math.min(30, Math.max(5, (Number(old?.celsius) || 20) + by)) }))
      .then(() => "");
  find(".warmer", card).onclick = () => report(step(0.5));
  find(".cooler", card).onclick = () => report(step(-0.5));
  find(".reboot", card).onclick = () => {
    write(".said", "Asking…");
    return report(jangada.request(`${path}/reboot`, "", { timeoutSeconds: 5 }).then((reply) => reply.text()));
  };

  const chart = () =>
    drawChart(card, `${path}/reading`).then(
      (text) => write(".month", text),
      () => write(".month", "No chart."),
    );
  void chart();
  setInterval(chart, CHART_MS);

  /** @type {(kind: string, message: import("jangada").TopicMessage) => void} */
  return (kind, message) => {
    const { celsius, heating, state, since, min, max } = fieldsOf(message);
    if (kind === "status") write(".status", message.text());
    if (kind === "alarm")
      write(".alarm", state === "raised" ? `Offline since ${new Date(since).toLocaleString()}` : "");
    if (kind === "report")
      write(".report", max === undefined ? "" : `Last day: ${degrees(min)} to ${degrees(max)}`);
    if (kind === "reading") {
      write(".celsius", degrees(celsius));
      write(".heating", heating ? "heating" : "");
    }
    // The target temperature is the topic's retained message, so ignore messages without the retain flag. An
    // empty retained message clears the temperature.
    if (kind === "target" && message.retain) {
      write(".target", degrees(celsius));
      shown = message.version ?? null;
    }
  };
}

/**
 * Draws each day's range and mean, and resolves with a caption.
 * @param {Element} card
 * @param {string} topic
 */
async function drawChart(card, topic) {
  const { points } = await jangada.series(topic, { field: "celsius", since: "30d", step: "1d" });
  const low = Math.min(...points.map(({ min }) => min));
  const high = Math.max(...points.map(({ max }) => max));
  const start = points[0]?.time ?? 0;
  /** @type {(figure: "min" | "mean" | "max") => string[]} */
  const line = (figure) =>
    points.map(
      (day) =>
        `${(300 * (day.time - start)) / MONTH_MS},${85 - (80 * (day[figure] - low)) / (high - low || 1)}`,
    );
  find("polygon", card).setAttribute("points", [...line("max"), ...line("min").reverse()].join(" "));
  find("polyline", card).setAttribute("points", line("mean").join(" "));
  return `Last 30 days: ${degrees(low)} to ${degrees(high)}`;
}

/**
 * Parses a message as JSON. Returns an empty object for invalid JSON, so that a bad payload cannot break the
 * page.
 * @param {import("jangada").TopicMessage} message
 */
function fieldsOf(message) {
  try {
    return JSON.parse(message.text()) ?? {};
  } catch {
    return {};
  }
}

/** @param {JangadaError} error */
function explain({ code, message }) {
  if (code === "precondition_failed")
    return "The target was changed while you typed. Look at it, and try again.";
  return code === "no_reply" ? "The thermostat does not answer." : message;
}
