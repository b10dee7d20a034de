/** The tables of revoked certificates and tokens, which are loaded from the node one page at a time. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import type * as Api from "../../../js/src/wire.ts";
import { read, request } from "../api.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { FormButton } from "../dialog.tsx";
import { Field, type Values } from "../form.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { unlessGone } from "../unchanged.ts";
import { usePolled } from "../use-polled.ts";
import { PAGE_ROWS } from "./api.ts";
import { Pager, useChanges } from "./parts.tsx";
import { Warnings } from "./rule-parts.tsx";

const CERTIFICATES = "access/revoked-certificates";
const TOKENS = "access/revocations";

/** The query parameters of a request. Those without a value are not sent. */
type Query = Readonly<Record<string, string | undefined>>;

function withQuery(path: string, query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value ? `${name}=${encodeURIComponent(value)}` : [],
  );
  return `${path}?${pairs.join("&")}`;
}

function dateText(ms: number): string {
  return new Date(ms).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });
}

interface Pages<Page> {
  readonly page: Page | null;
  readonly failure: string | null;
  readonly refresh: () => void;
  readonly pager: VNode;
}

function usePages<Page extends { readonly next: string | null }>(path: string): Pages<Page> {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const cursor = cursors.at(-1);
  const load = useCallback(
    () => read<Page>(withQuery(path, { limit: String(PAGE_ROWS), cursor })),
    [path, cursor],
  );
  const { result: page, failure, refresh } = usePolled(load, 5_000);
  const next = page?.next ?? null;
  const turn = (number: number): void => {
    if (number < cursors.length) setCursors(cursors.slice(0, number));
    else if (next !== null && next !== cursor) setCursors([...cursors, next]);
  };
  return {
    page,
    failure,
    refresh,
    pager: <Pager page={cursors.length} hasNext={next !== null} onTurn={turn} />,
  };
}

interface RestoreProps {
  readonly path: string;
  readonly query: Query;
  /** Names what is revoked, such as "the certificate 0A1B". */
  readonly words: string;
  readonly refresh: () => void;
}

function RestoreButton({ path, query, words, refresh }: RestoreProps): VNode {
  const { act } = useChanges(refresh);
  const restore = (): Promise<unknown> =>
    unlessGone(
      request("DELETE", withQuery(path, query)),
      "revocation_not_found",
      `there is no revocation of ${words}`,
    );
  return (
    <ConfirmButton
      label="Restore"
      question={`Let ${words} work again?`}
      onConfirm={() => act(restore, `restored ${words}`)}
    />
  );
}

export function Revocations(): VNode {
  return (
    <>
      <RevokedCertificates />
      <RevokedTokens />
    </>
  );
}

function RevokedCertificates(): VNode {
  const { page, failure, refresh, pager } = usePages<Api.RevokedCertificatePage>(CERTIFICATES);
  const { notify } = useChanges(refresh);
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  const revoke = async (value: Values): Promise<void> => {
    const serial = value("serial").trim();
    const certificates = [{ serial, issuer: value("issuer").trim() || undefined }];
    const response = await request("POST", CERTIFICATES, { certificates });
    const { sessions }: Api.RevokedCertificateCounts = await response.json();
    setWarnings([response.headers.get("Jangada-Warning") ?? []].flat());
    await notify(
      `revoked the certificate ${serial}${sessions === 0 ? ", which no MQTT session has used" : ""}`,
    );
  };
  const columns: readonly Column<Api.RevokedCertificate>[] = [
    { name: "Serial number", cell: ({ serial }) => <Name text={serial} /> },
    { name: "CA", cell: ({ issuer }) => <Name text={issuer ?? "any"} /> },
    { name: "Revoked", cell: ({ revokedAt }) => dateText(revokedAt) },
    {
      name: "Actions",
      // Without the prefix, a long serial number that has no letters would be refused as decimal.
      cell: ({ issuer, serial }) => (
        <RestoreButton
          path={CERTIFICATES}
          query={{ issuer, serial: `0x${serial}` }}
          words={`the certificate ${serial}`}
          refresh={refresh}
        />
      ),
    },
  ];
  return (
    <>
      <div class="row tools">
        <p class="hint">A client's page shows the serial number and the CA of its certificate.</p>
        <FormButton label="Revoke a certificate" action="Revoke" onSubmit={revoke}>
          <Field
            label="Serial number"
            name="serial"
            required
            hint="In hexadecimal, with or without colons."
          />
          <Field
            label="CA"
            name="issuer"
            hint="Such as O=Acme, CN=Device CA. Only a short serial number needs it."
          />
        </FormButton>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      <Warnings warnings={warnings} />
      <Grid
        caption="Revoked certificates"
        columns={columns}
        rows={page?.certificates}
        keyOf={({ issuer, serial }) => JSON.stringify([issuer, serial])}
        empty="No certificate is revoked."
      />
      {pager}
    </>
  );
}

function RevokedTokens(): VNode {
  const { page, failure, refresh, pager } = usePages<Api.RevocationPage>(TOKENS);
  const wordsOf = ({ user, id }: Api.Revocation): string =>
    user === undefined ? `the token ${id}` : `the tokens of ${user}`;
  const columns: readonly Column<Api.Revocation>[] = [
    {
      name: "User or token",
      cell: ({ user, id }) => <Name text={user === undefined ? `id ${id}` : `user ${user}`} />,
    },
    { name: "Issuer", cell: ({ issuer }) => <Name text={issuer} /> },
    {
      name: "Issued before",
      cell: ({ issuedBefore }) => (issuedBefore === undefined ? "-" : dateText(issuedBefore)),
    },
    { name: "Until", cell: ({ until }) => (until === undefined ? "permanent" : dateText(until)) },
    {
      name: "Actions",
      cell: (row) => (
        <RestoreButton
          path={TOKENS}
          query={{ issuer: row.issuer, user: row.user, id: row.id }}
          words={wordsOf(row)}
          refresh={refresh}
        />
      ),
    },
  ];
  return (
    <>
      <h3>Tokens</h3>
      <p class="hint">
        <code>jangada token revoke</code> revokes one token, or those of a user.
      </p>
      {failure !== null && <p class="failure">{failure}</p>}
      <Grid
        caption="Revoked tokens"
        columns={columns}
        rows={page?.revocations}
        keyOf={({ issuer, user, id }) => JSON.stringify([issuer, user, id])}
        empty="No token is revoked."
      />
      {pager}
    </>
  );
}
