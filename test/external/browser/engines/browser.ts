/** Drives a browser of any engine through WebDriver. Tests find buttons and fields by their visible labels. */
import { waitUntil } from "../../../../load/lib/support.ts";
import type { Session } from "./webdriver.ts";

/** A function that runs in the page, and finds the control or link with the given label. */
const FIND = `(name) => {
  const isNamed = (element) => (element.getAttribute("aria-label") ?? element.textContent).trim().startsWith(name);
  const named = (selector) => [...document.querySelectorAll(selector)].find(isNamed);
  return named("label")?.control ?? named("button, a, input, textarea") ?? null;
}`;

const FIND_MS_MAX = 15_000;

type Outcome = { readonly value: unknown } | { readonly error: string };

export class Browser {
  readonly #session: Session;
  readonly #stop: () => Promise<void>;
  #first: unknown;
  /** The last queued command. WebDriver addresses one tab at a time, so commands run in sequence. */
  #last: Promise<unknown> = Promise.resolve();

  /** `stop` cleans up the browser's processes and files after the session has ended. */
  constructor(session: Session, stop: () => Promise<void>) {
    this.#session = session;
    this.#stop = stop;
  }

  /** Opens a page and waits for it to load. The default is a new window, because background tabs are throttled. */
  async open(url: string, type: "window" | "tab" = "window"): Promise<Tab> {
    const window = await this.#inTurn(async () => {
      // The current window may have been closed, so switch to the first one before opening another.
      this.#first ??= await this.#session.send("GetWindowHandle");
      await this.#session.send("SwitchToWindow", { handle: this.#first });
      return this.#session.send("NewWindow", { type });
    });
    const { handle } = window as { handle: string };
    const tab = new Tab((...command) =>
      this.#inTurn(async () => {
        await this.#session.send("SwitchToWindow", { handle });
        return this.#session.send(...command);
      }),
    );
    await tab.goto(url);
    return tab;
  }

  async close(): Promise<void> {
    await this.#session.end().catch(() => undefined);
    await this.#stop();
  }

  #inTurn<Result>(command: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(command);
    this.#last = result.catch(() => undefined);
    return result;
  }
}

export class Tab {
  readonly #send: Session["send"];

  constructor(send: Session["send"]) {
    this.#send = send;
  }

  async goto(url: string): Promise<void> {
    await this.#send("Navigate", { url });
  }

  /** Adds a module script to the page, without waiting for it to finish. */
  async add(module: string): Promise<void> {
    const script = `Object.assign(document.createElement("script"), { type: "module", text: ${JSON.stringify(module)} })`;
    await this.run(`document.head.append(${script})`);
  }

  /** Evaluates an expression in the page and awaits its value, which must be serializable as JSON. */
  async run<Value = unknown>(expression: string): Promise<Value> {
    const script = `const done = arguments[arguments.length - 1];
      (async () => (${expression}))().then((value) => done({ value }), (error) => done({ error: String(error) }));`;
    const outcome = (await this.#send("ExecuteAsyncScript", { script, args: [] })) as Outcome;
    if ("error" in outcome) throw new Error(`${outcome.error} in ${expression}`);
    return outcome.value as Value;
  }

  /** Returns the text of the first element that matches a selector, or an empty string if there is none. */
  text(selector: string): Promise<string> {
    return this.run(`document.querySelector(${JSON.stringify(selector)})?.textContent ?? ""`);
  }

  async click(name: string): Promise<void> {
    await this.#send("ElementClick", { id: await this.#find(name) });
  }

  /** Types text into an empty field. */
  async type(name: string, text: string): Promise<void> {
    await this.#send("ElementSendKeys", { id: await this.#find(name), text });
    // WebKit's driver can respond before the page has received the last key.
    const isTyped = async (): Promise<boolean> =>
      (await this.run(`(${FIND})(${JSON.stringify(name)}).value`)) === text;
    if (!(await waitUntil(isTyped, FIND_MS_MAX))) throw new Error(`the field ${name} did not take "${text}"`);
  }

  async close(): Promise<void> {
    await this.#send("CloseWindow");
  }

  /** Waits for the element with this label, and returns its reference (W3C WebDriver 2, section 12). */
  async #find(name: string): Promise<string> {
    let reference: object | null = null;
    const isThere = async (): Promise<boolean> => {
      reference = await this.run<object | null>(`(${FIND})(${JSON.stringify(name)})`);
      return reference !== null;
    };
    if (!(await waitUntil(isThere, FIND_MS_MAX))) throw new Error(`nothing on the page is named ${name}`);
    return String(Object.values(reference ?? {})[0]);
  }
}
