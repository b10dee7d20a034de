/** Creates users and grants for the benchmarks and campaigns, through the HTTP API. */
import { delay } from "./support.ts";

export interface Account {
  readonly name: string;
  readonly password: string;
}

/** Where a node serves HTTP. */
interface HttpAddress {
  readonly host: string;
  readonly port: number;
}

/** A new cluster responds with 503 until it has reached the cluster version that supports users. */
const PENDING_MS = 20_000;

/** The value of an Authorization header. */
export function basic({ name, password }: Account): string {
  return `Basic ${Buffer.from(`${name}:${password}`).toString("base64")}`;
}

export function loginHeader(account: Account | undefined): Record<string, string> {
  return account === undefined ? {} : { authorization: basic(account) };
}

export async function post(
  address: HttpAddress,
  path: string,
  body: object,
  account?: Account,
  method = "POST",
): Promise<string> {
  const headers = { "content-type": "application/json", ...loginHeader(account) };
  const url = `http://${address.host}:${address.port}${path}`;
  for (const end = performance.now() + PENDING_MS; ; await delay(50)) {
    const answer = await fetch(url, { method, headers, body: JSON.stringify(body) });
    const text = await answer.text();
    if (answer.ok) return text;
    if (!text.includes("upgrade_pending") || performance.now() > end) throw new Error(`${path}: ${text}`);
  }
}

export class Administrator {
  readonly account: Account;
  readonly #http: HttpAddress;

  private constructor(http: HttpAddress, account: Account) {
    this.#http = http;
    this.account = account;
  }

  /** Adds a cluster's first user, which turns authentication on. */
  static async first(http: HttpAddress | null): Promise<Administrator> {
    if (http === null) throw new Error("does not speak HTTP");
    return new Administrator(
      http,
      JSON.parse(await post(http, "/access/users", { name: "root", groups: ["@admins"] })),
    );
  }

  /** Adds a user with a generated password. */
  async addUser(name: string, groups: readonly string[] = []): Promise<Account> {
    const { password } = JSON.parse(await post(this.#http, "/access/users", { name, groups }, this.account));
    return { name, password };
  }

  async grant(to: string, rights: readonly ("read" | "write")[], filter: string): Promise<void> {
    await post(this.#http, "/access/grants", { to, rights, filter }, this.account);
  }

  async deny(to: string, rights: readonly ("read" | "write")[], filter: string): Promise<void> {
    await post(this.#http, "/access/deny", { to, rights, filter }, this.account);
  }
}
