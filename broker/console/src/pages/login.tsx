import { useState } from "preact/hooks";
import { call, refresh } from "../api";
import { Field, type Fields, Form } from "../components/forms";
import type { Session } from "../types";

export function Login({ session: { methods }, hasEnded }: { session: Session; hasEnded: boolean }) {
  const [hasPassword, hasToken] = [methods.includes("password"), methods.includes("token")];
  const [usesToken, setUsesToken] = useState(!hasPassword);
  const submit = async (field: Fields) => {
    await call(
      "POST",
      "session",
      usesToken ? { token: field("token").trim() } : { username: field("username"), password: field("password") },
    );
    refresh();
    return null;
  };
  return (
    <main class="login">
      <div class="card stack">
        <img src="icon.svg" alt="" width="44" height="44" />
        <div>
          <h1>Log in to goatQ</h1>
          <p class="muted">Use your Kafka credentials. Your ACLs apply here too.</p>
        </div>
        {hasEnded && (
          <p role="alert" class="notice warn">
            Your session has ended, because it has expired, the node has restarted, or your password or user has
            changed.
          </p>
        )}
        {!isSecureContext && <p class="notice warn">This connection is not encrypted.</p>}
        {methods.includes("certificate") && (
          <p>Install your client certificate in this browser, then reload the page.</p>
        )}
        {methods.length === 0 && (
          <p class="notice warn">
            Clients of this cluster must authenticate, but this node offers no method that works here. Open the console
            on a broker with SCRAM, PLAIN or OAUTHBEARER, or set <code>http.ssl.enable</code> to use client
            certificates.
          </p>
        )}
        {(hasPassword || hasToken) && (
          <Form button="Log in" standalone submit={submit}>
            {usesToken ? (
              <Field label="Access token">
                <textarea name="token" rows={4} required />
              </Field>
            ) : (
              <>
                <Field label="Username">
                  <input name="username" autocomplete="username" required autofocus />
                </Field>
                <Field label="Password">
                  <input name="password" type="password" autocomplete="current-password" required />
                </Field>
              </>
            )}
          </Form>
        )}
        {hasPassword && hasToken && (
          <button class="link" onClick={() => setUsesToken(!usesToken)}>
            Use {usesToken ? "a password" : "an access token"}
          </button>
        )}
      </div>
    </main>
  );
}
