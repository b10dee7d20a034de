/** An identity provider on loopback: it serves a key set and signs tokens. */
import { generateKeyPairSync, type KeyObject } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { SignJWT } from "jose";
import { onTestFinished } from "vitest";

export interface SigningKey {
  readonly jwk: object;
  sign(claims?: object): Promise<string>;
}

function signingKey(
  kid: string,
  alg: string,
  { publicKey, privateKey }: Record<"publicKey" | "privateKey", KeyObject>,
): SigningKey {
  return {
    jwk: { ...publicKey.export({ format: "jwk" }), kid, alg },
    sign: (claims) =>
      new SignJWT({ iss: "idp", aud: "broker", sub: "ana", exp: 4e9, ...claims })
        .setProtectedHeader({ alg, kid })
        .sign(privateKey),
  };
}

export const RSA = signingKey("rsa", "RS256", generateKeyPairSync("rsa", { modulusLength: 2_048 }));
export const EC = signingKey("ec", "ES256", generateKeyPairSync("ec", { namedCurve: "P-256" }));

export interface Provider {
  readonly jwksUrl: string;
  /** The keys to serve, or an HTTP status to return without a body. */
  answer: readonly SigningKey[] | number;
  fetches: number;
}

export async function startProvider(answer: Provider["answer"]): Promise<Provider> {
  const server = createServer((_request, response) => {
    provider.fetches += 1;
    if (typeof provider.answer === "number") response.writeHead(provider.answer).end();
    else response.end(JSON.stringify({ keys: provider.answer.map(({ jwk }) => jwk) }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const jwksUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const provider: Provider = { jwksUrl, answer, fetches: 0 };
  return provider;
}
