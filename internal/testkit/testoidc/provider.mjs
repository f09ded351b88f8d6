// Runs the package oidc-provider with a client for each authentication method. Its own pages load fonts from the internet, so these take their place.
import { generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

const { default: Provider } = await import(pathToFileURL(process.env.PROVIDER));
const page = (body) => `<!doctype html><html lang="en"><title>Provider</title>${body}`;
const withButton = (ctx, form) => void (ctx.body = page(form.replace("</form>", "<button>Go on</button></form>")));
let provider;

// Anybody is who he says. He is in the group developers, and in 499 others.
async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === "GET") {
    response.setHeader("Content-Type", "text/html");
    return response.end(page(`<form method="post" action="${request.url}"><label>Account <input name="account"></label><button>Allow</button></form>`));
  }
  const accountId = new URLSearchParams(await text(request)).get("account");
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const { ADDRESS, NAME, CERT, KEY, REDIRECT } = process.env;
const serve = (request, response) => (request.url.startsWith("/interaction/") ? interact : provider.callback())(request, response);
const server = CERT ? createSecureServer({ cert: CERT, key: KEY }, serve) : createServer(serve);
server.listen(0, ADDRESS ?? "127.0.0.1", () => {
  const issuer = `${CERT ? `https://${NAME}` : "http://localhost"}:${server.address().port}`;
  const groups = ["developers", ...Array.from({ length: 499 }, (_, i) => `group-${i}`)];
  provider = new Provider(issuer, {
    clients: [
      { client_id: "conclave", client_secret: process.env.SECRET },
      { client_id: "post", client_secret: process.env.SECRET, token_endpoint_auth_method: "client_secret_post" },
      { client_id: "public", token_endpoint_auth_method: "none" },
    ].map((client) => ({
      ...client, application_type: "native",
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
      redirect_uris: ["http://localhost/oidc/callback", REDIRECT ?? "http://127.0.0.1/ui/sign-in/oidc"],
    })),
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    cookies: { keys: [process.env.SECRET] },
    pkce: { required: () => true },
    claims: { email: ["email", "email_verified"], groups: ["groups"] },
    findAccount: (_, accountId) => ({ accountId, claims: () => ({ sub: accountId, email: `${accountId}@example.com`, email_verified: true, groups }) }),
    renderError: (ctx, out) => void (ctx.body = JSON.stringify(out)),
    features: {
      devInteractions: { enabled: false },
      deviceFlow: { enabled: true, userCodeInputSource: withButton, userCodeConfirmSource: withButton, successSource: (ctx) => void (ctx.body = page("Done")) },
    },
  });
  console.log(`issuer ${issuer}`);
});
process.stdin.on("end", () => process.exit()).resume();
