// An OpenID issuer for the tests: node issuer.mjs PORT REDIRECT_URI KEYS_FILE. The first key signs.
import { readFileSync } from "node:fs";
import Provider from "oidc-provider";

const [port, redirect, keysFile] = process.argv.slice(2);
const provider = new Provider(`http://127.0.0.1:${port}`, {
  jwks: JSON.parse(readFileSync(keysFile)),
  clients: [
    { client_id: "acme", client_secret: "secret", grant_types: ["client_credentials"], redirect_uris: [], response_types: [] },
    { client_id: "web", client_secret: "secret", redirect_uris: [redirect] },
  ],
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "api", audience: "api", accessTokenFormat: "jwt" }) },
  },
  extraTokenClaims: (_, token) => ({ org_id: token.clientId }),
  claims: { openid: ["sub", "email", "email_verified", "org_id"] },
  conformIdTokenClaims: false,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, org_id: "big" }) }),
});
// The browser has no user, so the pages for login and consent fill in their forms themselves.
provider.use(async (ctx, next) => {
  await next();
  if (ctx.method === "GET" && ctx.path.startsWith("/interaction/")) {
    ctx.body = ctx.body.replace(/@import[^;]*;/, "") +
      `<script>const f = document.forms[0]; if (f.login) f.login.value = f.password.value = "ann"; f.submit()</script>`;
  }
});
provider.listen(port, "127.0.0.1");
