package rules

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/scan"
)

// A tokenFormat is a provider's token format, which is recognizable without context.
type tokenFormat struct {
	id, title string
	// has lists lower-case keywords, separated by spaces, one of which every such token contains. # is any decimal digit and % any
	// hexadecimal one. The expression runs only on text with a keyword, so keywords should be rare: many words contain "sk".
	has string
	is  string // a regular expression for the whole token
}

// tokenFormats lists the formats that the default rules match only next to a name, or not at all. Each has a distinctive prefix or
// fixed-length parts; a merely long and random string does not qualify.
var tokenFormats = []tokenFormat{
	// Webhook URLs, which let anyone post messages or trigger actions.
	{"discord-webhook", "Discord webhook", "discord.com/api/ discordapp.com/api/",
		`https://(?:ptb\.|canary\.)?discord(?:app)?\.com/api/(?:v[0-9]{1,2}/)?webhooks/[0-9]{17,20}/[\w-]{60,72}`},
	{"slack-webhook", "Slack webhook", "hooks.slack",
		`https://hooks\.slack(?:-gov)?\.com/(?:services|workflows|triggers)/[A-Z0-9]{8,12}/[A-Z0-9]{8,14}/[A-Za-z0-9/]{20,60}`},
	{"teams-webhook", "Microsoft Teams webhook", "office.com/webhook",
		`https://[a-z0-9.-]{1,40}\.office\.com/webhook(?:b2)?/[0-9a-f-]{36}@[0-9a-f-]{36}/[A-Za-z]{5,30}/[0-9a-f]{32}/[0-9a-f-]{36}(?:/[\w-]{20,60})?`},
	{"google-chat-webhook", "Google Chat webhook", "chat.googleapis.com",
		`https://chat\.googleapis\.com/v1/spaces/[\w-]{8,20}/messages\?key=[\w-]{35,45}&(?:amp;)?token=[\w%-]{40,60}`},
	{"feishu-webhook", "Lark or Feishu webhook", "/open-apis/bot/", `https://open\.(?:feishu\.cn|larksuite\.com)/open-apis/bot/(?:v2/)?hook/[\w-]{32,36}`},
	{"dingtalk-webhook", "DingTalk webhook", "oapi.dingtalk.com", `https://oapi\.dingtalk\.com/robot/send\?access_token=[0-9a-f]{64}`},
	{"wecom-webhook", "WeCom webhook", "qyapi.weixin.qq.com", `https://qyapi\.weixin\.qq\.com/cgi-bin/webhook/send\?key=[0-9a-f-]{36}`},
	{"opsgenie-webhook", "Opsgenie alert webhook", "opsgenie.com",
		`https://api\.(?:eu\.)?opsgenie\.com/v1/json/[a-z]{3,30}\?apiKey=[0-9a-f-]{36}`},
	{"webex-webhook", "Webex webhook", "/v1/webhooks/incoming/", `https://(?:api\.ciscospark|webexapis)\.com/v1/webhooks/incoming/[\w-]{60,120}`},
	{"mattermost-webhook", "Mattermost webhook", "/hooks/", `https?://[a-zA-Z0-9.:-]{4,100}/(?:[\w-]{1,30}/)?hooks/[a-z0-9]{26}`},
	{"rocketchat-webhook", "Rocket.Chat webhook", "/hooks/", `https?://[a-zA-Z0-9.:-]{4,100}/hooks/[A-Za-z0-9]{17,24}/[A-Za-z0-9]{40,64}`},
	{"zapier-webhook", "Zapier webhook", "hooks.zapier.com", `https://hooks\.zapier\.com/hooks/(?:catch|standard)/[0-9]{4,10}/[a-z0-9]{5,40}`},
	{"make-webhook", "Make webhook", "hook.", `https://hook\.(?:[a-z]{2}[0-9]\.)?(?:make(?:\.celonis)?|integromat)\.com/[a-z0-9]{30,40}`},
	{"ifttt-webhook", "IFTTT webhook", "maker.ifttt.com", `https://maker\.ifttt\.com/(?:trigger/[\w-]{1,60}/(?:json/)?with/key|use)/[\w-]{20,50}`},
	{"pagerduty-webhook", "PagerDuty alert webhook", "pagerduty.com/integration/ pagerduty.com/x-ere/",
		`https://events\.(?:eu\.)?pagerduty\.com/(?:integration|x-ere)/[0-9a-zA-Z]{32}`},

	// Presigned URLs, which grant access to their target.
	{"azure-signed-link", "Azure SAS URL", "sig=", `s[verpt]=[^\s"'<>]{2,600}&(?:amp;)?sig=[\w%+/-]{42,80}={0,2}`},
	{"aws-signed-link", "AWS presigned URL", "x-amz-signature=", `X-Amz-Credential=[^\s"'<>]{20,}&(?:amp;)?X-Amz-Signature=[0-9a-f]{64}`},
	{"aws-signed-link", "AWS presigned URL", "awsaccesskeyid=", `AWSAccessKeyId=A[A-Z0-9]{15,24}&[^\s"'<>]*Signature=[\w%+/]{27,50}={0,2}`},
	{"cloudfront-signed-link", "Amazon CloudFront signed URL", "key-pair-id=", `Signature=[\w~-]{300,800}&(?:amp;)?Key-Pair-Id=[A-Z0-9]{10,22}`},
	{"gcp-signed-link", "Google Cloud signed URL", "x-goog-signature=", `X-Goog-Credential=[^\s"'<>]{20,}&(?:amp;)?X-Goog-Signature=[0-9a-f]{64,}`},
	{"gcp-signed-link", "Google Cloud signed URL", "googleaccessid=",
		`GoogleAccessId=[\w%@.-]{10,150}&(?:amp;)?Expires=[0-9]{9,12}&(?:amp;)?Signature=[\w%+/]{100,900}={0,2}`},
	{"alibaba-signed-link", "Alibaba Cloud signed URL", "ossaccesskeyid=", `OSSAccessKeyId=[\w.]{16,40}&[^\s"'<>]*Signature=[\w%+/]{27,50}={0,2}`},
	{"oracle-signed-link", "Oracle Object Storage pre-authenticated URL", "oraclecloud.com/p/",
		`https://[\w.-]{1,60}\.oraclecloud\.com/p/[\w-]{40,100}/n/[\w-]{1,60}`},

	// Payment.
	{"stripe-webhook-secret", "Stripe or Svix webhook secret", "whsec_", `whsec_[A-Za-z0-9+/]{24,64}={0,2}`},
	{"square-secret", "Square application secret", "sq0csp- sq0atp-", `(?:sandbox-)?sq0(?:csp-[\w-]{43}|atp-[\w-]{22})`},
	{"braintree-token", "PayPal Braintree access token", "access_token$", `access_token\$(?:production|sandbox)\$[0-9a-z]{16}\$[0-9a-f]{32}`},
	{"adyen-key", "Adyen API key", "aqe", `AQE[a-z]hm[A-Za-z0-9+/]{60,200}={0,2}-[A-Za-z0-9+/]{40,50}={0,2}-[^\s"'\[\]<>]{16}`},
	{"payment-key", "Mollie, GoCardless, Lob or similar API key", "live_ test_ sandbox_",
		`(?:(?:live|test)_(?:[A-Za-z0-9]{30}|[0-9a-f]{35})|(?:live|sandbox)_[\w-]{40})`},
	{"paddle-key", "Paddle API key or webhook secret", "pdl_",
		`pdl_(?:(?:live|sdbx)_apikey_[a-z0-9]{26}_[A-Za-z0-9]{22}_[A-Za-z0-9]{3}|ntfset_[a-z0-9]{26}_[A-Za-z0-9+/]{32})`},
	{"checkout-key", "Checkout.com secret key", "sk_", `sk_(?:(?:test_)?[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|sbox_[a-z2-7]{26}[\w*$=#]?)`},
	{"klarna-key", "Klarna API key", "klarna_", `klarna_(?:live|test)_api_[A-Za-z0-9+/=_-]{40,200}`},
	{"xendit-key", "Xendit secret key", "xnd_", `xnd_(?:production|development)_[A-Za-z0-9]{40,80}`},
	{"midtrans-key", "Midtrans server key", "mid-server-", `(?:SB-)?Mid-server-[\w-]{20,40}`},
	{"mercadopago-token", "Mercado Pago access token", "app_usr- test-#", `(?:APP_USR|TEST)-[0-9]{14,17}-[0-9]{6}-[0-9a-f]{32}-[0-9]{6,12}`},
	{"pagarme-key", "Pagar.me secret key", "ak_", `ak_(?:live|test)_[A-Za-z0-9]{30}`},
	{"omise-key", "Omise secret key", "skey_", `skey_(?:test_)?[0-9a-z]{19}`},
	{"plaid-token", "Plaid access token", "access-", `access-(?:sandbox|development|production)-[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`},
	{"shopify-secret", "Shopify app token or secret", "shpat_ shpca_ shppa_ shpss_ shpua_ shptka_ shprt_", `shp(?:at|ca|pa|ss|ua|tka|rt)_[0-9a-fA-F]{32}`},
	{"asaas-key", "Asaas API key", "$aact_", `\$aact_(?:prod_|hmlg_)?[A-Za-z0-9+/:=]{60,220}`},

	// Mail and messages.
	{"mailgun-key", "Mailgun API key", "key-%", `key-[0-9a-f]{32}`},
	{"mailgun-key", "Mailgun API key", "mailgun api_key apikey api-key", `[0-9a-f]{32}-[0-9a-f]{8}-[0-9a-f]{8}`},
	{"mailchimp-key", "Mailchimp API key", "-us#", `[0-9a-f]{32}-us[0-9]{1,2}`},
	{"mandrill-key", "Mailchimp Transactional API key", "md-", `md-[A-Za-z0-9][\w-]{20}[A-Za-z0-9]`},
	{"brevo-key", "Brevo key", "xkeysib- xsmtpsib-", `x(?:key|smtp)sib-[0-9a-f]{64}-[A-Za-z0-9]{16}`},
	{"resend-key", "Resend API key", "re_", `re_[A-Za-z0-9]{8}_[A-Za-z0-9]{24}`},
	{"smtp2go-key", "SMTP2GO API key", "api-%", `api-[0-9A-F]{32}`},
	{"klaviyo-key", "Klaviyo private key", "pk_", `pk_[0-9a-f]{34}`},
	{"telegram-bot-token", "Telegram bot token", ":aa", `[0-9]{8,10}:AA[\w-]{33}`},
	{"discord-bot-token", "Discord bot token", "discord", `[MNO][A-Za-z0-9]{23,25}\.[\w-]{6}\.[\w-]{27,38}`},
	{"matrix-token", "Matrix access token", "syt_ mat_ mct_",
		`(?:syt_[A-Za-z0-9+/_-]{2,80}_[A-Za-z]{20}_[A-Za-z0-9]{6}|m[ac]t_[A-Za-z0-9]{30}_[A-Za-z0-9]{6})`},
	{"twilio-key", "Twilio API key", "sk%", `SK[0-9a-f]{32}`},
	{"pubnub-secret", "PubNub secret key", "sec-c-", `sec-c-[A-Za-z0-9+/]{40,60}={0,2}`},
	{"ntfy-token", "ntfy access token", "tk_", `tk_[a-z0-9]{29}`},
	{"nylas-key", "Nylas API key", "nyk_v0_", `nyk_v0_[A-Za-z0-9]{64}`},
	{"ably-key", "Ably API key", "ably", `[A-Za-z0-9][\w-]{5}\.[\w-]{6}:[\w-]{43}`},

	// Networks.
	{"tailscale-key", "Tailscale key", "tskey-", `tskey-(?:(?:auth|api|client|scim|webhook|secret)-)?[A-Za-z0-9]{8,24}-[A-Za-z0-9]{16,48}`},
	{"headscale-key", "Headscale key", "hskey-", `hskey-(?:auth|api)-[\w-]{12}-[\w-]{64}`},
	{"netbird-token", "NetBird access token", "nbp_", `nbp_[A-Za-z0-9]{36}`},
	{"defined-networking-token", "Defined Networking API key", "dnkey-", `dnkey-[A-Z0-9]{26}-[A-Z0-9]{52}`},
	{"ngrok-token", "ngrok token or key", "ngrok", `[123][A-Za-z0-9]{26}_[0-9][A-Za-z0-9]{20,23}`},
	{"cloudflare-tunnel-token", "Cloudflare tunnel token", "eyjhijoi", `eyJhIjoi[A-Za-z0-9+/]{130,300}={0,2}`},
	{"cloudflare-token", "Cloudflare token", "cfat_ cfut_ cfk_", `cf(?:at|ut|k)_[A-Za-z0-9]{48}`},
	{"wireguard-key", "WireGuard private key", "privatekey presharedkey", `(?:PrivateKey|PresharedKey)[ \t]*=[ \t]*[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=`},

	// Clouds and hosting.
	{"azure-key", "Azure service key", "azfu azse azca +ast +aba acdb +aeh +asb +arm aiot +acr apim azeg",
		`[\w+/-]{33,76}(?:AzFu|AzSe|AzCa|\+ASt|\+ABa|ACDb|\+AEh|\+ASb|\+ARm|AIoT|\+ACR|APIM|AZEG)[\w+/-]{5,6}(?:[AQgw]==|=)?`},
	{"azure-openai-key", "Azure AI service key", "jqqj9", `[A-Za-z0-9]{52}JQQJ9[9D][A-Za-z0-9]{26}`},
	{"azure-devops-token", "Azure DevOps personal access token", "azdo", `[A-Za-z0-9]{76}AZDO[A-Za-z0-9]{4}`},
	{"azure-client-secret", "Microsoft Entra client secret", "q~", `[\w~.]{3}[0-9]Q~[\w~.-]{31,34}`},
	{"azure-account-key", "Azure storage account key", "accountkey=", `AccountKey=[A-Za-z0-9+/]{86}==`},
	{"aws-bedrock-key", "Amazon Bedrock API key", "absk bedrock-api-key-", `(?:ABSK[A-Za-z0-9+/]{109,269}={0,2}|bedrock-api-key-[A-Za-z0-9+/=]{100,})`},
	{"aws-session-token", "AWS session token", "ejpz2lux2vj fwogzxivyxdz fqogzxivyxdz iqojb3jpz2lux2vj",
		`(?:IQoJb3JpZ2luX2Vj|F[wQ]oGZXIvYXdz)[A-Za-z0-9+/]{150,}={0,2}`},
	{"aws-mws-token", "Amazon MWS token", "amzn.mws.", `amzn\.mws\.[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`},
	{"aws-appsync-key", "AWS AppSync API key", "da2-", `da2-[a-z0-9]{26}`},
	{"gcp-oauth-secret", "Google OAuth secret", "gocspx-", `GOCSPX-[\w-]{28}`},
	{"gcp-oauth-token", "Google OAuth token", "ya29. 1//0", `(?:ya29\.[\w-]{30,600}|1//0[\w-]{40,120})`},
	{"gcp-firebase-key", "Firebase Cloud Messaging server key", ":apa91b", `AAAA[\w-]{7}:APA91b[\w-]{134}`},
	{"supabase-key", "Supabase key", "sbp_ sb_secret_", `(?:sbp_(?:oauth_|v0_)?[0-9a-f]{40}|sb_secret_[\w-]{30,50})`},
	{"netlify-token", "Netlify access token", "nfp_ nfc_ nfo_ nfu_", `nf[pcou]_[A-Za-z0-9]{36}`},
	{"render-key", "Render API key", "rnd_", `rnd_[A-Za-z0-9]{28,40}`},
	{"heroku-key", "Heroku API key", "hrku-", `HRKU-[\w-]{36,64}`},
	{"fly-token", "Fly.io token", "fo1_ fm1 fm2_", `(?:fo1_[\w-]{43}|fm(?:1[ar]_|2_)[A-Za-z0-9+/]{100,}={0,3})`},
	{"deno-token", "Deno Deploy token", "ddp_ ddo_", `dd[po]_[A-Za-z0-9]{36}`},
	{"alibaba-key", "Alibaba Cloud access key id", "ltai", `LTAI[A-Za-z0-9]{17,21}`},
	{"yandex-key", "Yandex Cloud key", "aqvn t1.", `(?:AQVN[\w-]{35,38}|t1\.[A-Z0-9a-z_-]{40,}\.[\w-]{86}={0,2})`},
	{"rancher-token", "Rancher token", "token- kubeconfig-", `(?:token|kubeconfig-u?)-[a-z0-9]{5,20}:[a-z0-9]{54}`},
	{"k3s-token", "K3s join token", "::server: ::node:", `K10[0-9a-f]{64}::(?:server|node):[\w.-]{16,100}`},
	{"docker-swarm-key", "Docker Swarm key or join token", "swmkey-1- swmtkn-1-", `(?:SWMKEY-1-[\w+/]{43}|SWMTKN-1-[a-z0-9]{50}-[a-z0-9]{25})`},
	{"portainer-token", "Portainer access token", "ptr_", `ptr_[A-Za-z0-9+/]{43}=`},
	{"proxmox-token", "Proxmox API token", "pveapitoken=", `PVEAPIToken=[\w.@-]{3,60}![\w.-]{1,60}=[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`},

	// Code, packages, builds.
	{"github-installation-token", "GitHub app installation token", "ghs_", `ghs_[0-9]{1,12}_eyJ[\w-]{10,200}\.eyJ[\w-]{20,900}\.[\w-]{40,700}`},
	{"gitlab-token", "GitLab token", "glpat- gldt- glrt- glrtr- glcbt- glptt- glft- glimt- glagent- glsoat- glffct- gloas- glwt-",
		`gl(?:pat|dt|rtr|rt|cbt|ptt|ft|imt|agent|soat|ffct|oas|wt)-[\w.-]{20,120}`},
	{"bitbucket-token", "Bitbucket token", "atctt3 atbb bbdc-", `(?:ATCTT3[\w=-]{150,250}|ATBB[A-Za-z0-9]{32}|BBDC-[A-Za-z0-9+/]{44})`},
	{"atlassian-token", "Atlassian API token", "atatt3 atstt3", `AT[AS]TT3[\w=-]{150,250}`},
	{"trello-token", "Trello token", "atta", `ATTA[0-9a-f]{64}[0-9A-F]{8}`},
	{"nuget-key", "NuGet API key", "oy2", `oy2[a-z0-9]{43}`},
	{"crates-io-token", "crates.io API token", "cio", `cio[A-Za-z0-9]{32}`},
	{"packagist-token", "Packagist token", "packagist_", `packagist_(?:ack|ors|out|uut|act)_[0-9a-f]{60,80}`},
	{"jfrog-key", "JFrog key or token", "akcp cmvmdgtu", `(?:AKCp[A-Za-z0-9]{65,75}|cmVmdGtu[A-Za-z0-9]{56})`},
	{"sonar-token", "SonarQube token", "squ_ sqa_ sqp_", `sq[uap]_[0-9a-f]{40}`},
	{"circleci-token", "CircleCI token", "ccipat_ cciprj_", `CCIP(?:AT|RJ)_[A-Za-z0-9]{22}_[0-9a-f]{40}`},
	{"buildkite-token", "Buildkite token", "bkua_ bkaa_ bkct_ bkpt_ bkat_", `bk(?:ua|aa|ct|pt|at)_[0-9a-zA-Z]{36,64}`},
	{"octopus-token", "Octopus Deploy token", "api-", `API-[A-Z0-9]{26,34}`},
	{"snyk-token", "Snyk token", "snyk_", `snyk_[us]at\.[0-9a-f]{8}\.[\w.-]{40,160}`},
	{"sourcegraph-token", "Sourcegraph token", "sgp_ slk_ sgph_", `(?:sg(?:p|ph)_(?:(?:[0-9a-f]{16}|local)_)?[0-9a-f]{40}|slk_[0-9a-f]{64})`},
	{"postman-token", "Postman access token", "pmat-", `PMAT-[0-9A-Z]{26}`},
	{"stackhawk-key", "StackHawk API key", "hawk.", `hawk\.[\w-]{20}\.[\w-]{20}`},
	{"gitbook-token", "GitBook API token", "gb_api_", `gb_api_[A-Za-z0-9]{40,60}`},
	{"figma-token", "Figma access token", "figd_ figu_ figur_ figuh_", `(?:figd_[\w-]{38,45}|figu[rh]?_[\w-]{38,45})`},
	{"linear-key", "Linear API key", "lin_", `lin_(?:api|oauth)_[A-Za-z0-9]{40,64}`},
	{"notion-token", "Notion token", "secret_ ntn_", `(?:secret_[A-Za-z0-9]{43}|ntn_[A-Za-z0-9]{46})`},
	{"airtable-token", "Airtable access token", "pat", `pat[A-Za-z0-9]{14}\.[0-9a-f]{64}`},
	{"clickup-token", "ClickUp API token", "pk_", `pk_[0-9]{6,10}_[A-Z0-9]{32}`},
	{"contentful-token", "Contentful management token", "cfpat-", `CFPAT-[\w-]{43}`},
	{"hubspot-token", "HubSpot access token", "pat-", `pat-(?:na|eu|ap)[0-9]-[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`},
	{"intercom-token", "Intercom access token", "dg9rog dg9row", `dG9rO[A-Za-z0-9+/]{54}=`},
	{"typeform-token", "Typeform access token", "tfp_", `tfp_[\w-]{40,65}`},
	{"salesforce-token", "Salesforce access token", "00d", `00D[A-Za-z0-9]{12,15}![\w.]{90,120}`},
	{"zoho-token", "Zoho token", "1000.", `1000\.[0-9a-f]{32}\.[0-9a-f]{32}`},
	{"launchdarkly-key", "LaunchDarkly key", "sdk-% api-%", `(?:sdk|api)-[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}`},
	{"dropbox-token", "Dropbox access token", "sl.", `sl\.(?:u\.)?[\w-]{130,}`},
	{"scrapfly-key", "Scrapfly API key", "scp-", `scp-(?:live|test)-[0-9a-f]{32}`},
	{"adafruit-key", "Adafruit IO key", "aio_", `aio_[A-Za-z0-9]{28}`},
	{"adobe-secret", "Adobe client secret", "p8e-", `p8e-[\w-]{32}`},
	{"mapbox-token", "Mapbox secret token", "sk.eyj", `sk\.eyJ[\w-]{30,200}\.[\w-]{20,24}`},
	{"facebook-token", "Facebook access token", "eaa", `EAA[A-Za-z0-9]{100,400}`},
	{"instagram-token", "Instagram access token", "igqv igqw", `IGQ[VW][\w-]{100,300}`},
	{"twitter-bearer-token", "X bearer token", "aaaaaaaaaaaaaaaaaaaaa", `A{21,24}[A-Za-z0-9%]{80,100}`},
	{"wix-key", "Wix API key", "ist.eyj", `IST\.eyJ[\w-]{50,}\.eyJ[\w-]{50,}\.[\w-]{50,}`},
	{"cal-key", "Cal.com API key", "cal_", `cal_(?:live|test)_[0-9a-f]{32}`},
	{"inngest-key", "Inngest signing key", "signkey-", `signkey-(?:prod|test|branch)-[0-9a-f]{32,64}`},
	{"trigger-dev-key", "Trigger.dev secret key", "tr_", `tr_(?:dev|prod|stg|preview)_[A-Za-z0-9]{20,24}`},

	// Data and monitoring.
	{"databricks-token", "Databricks access token", "dapi dose dkea", `d(?:api|ose|kea)[0-9a-f]{32}(?:-[0-9])?`},
	{"planetscale-token", "PlanetScale password or token", "pscale_", `pscale_(?:tkn|pw|oauth)_[\w.=-]{32,64}`},
	{"mongodb-atlas-secret", "MongoDB Atlas service account secret", "mdb_sa_sk_", `mdb_sa_sk_[\w-]{40}`},
	{"confluent-secret", "Confluent Cloud API secret", "cflt", `cflt[A-Za-z0-9+/]{60}`},
	{"prefect-token", "Prefect API key", "pnu_ pnb_", `pn[ub]_[A-Za-z0-9]{36}`},
	{"nats-seed", "NATS key seed", "nats nkey seed", `S[ACNOUX][A-Z2-7]{56}`},
	{"sentry-token", "Sentry token", "sntry", `sntry(?:u_[0-9a-f]{64}|s_eyJ[A-Za-z0-9+/=_]{80,400})`},
	{"newrelic-key", "New Relic key", "nrak- nrii- nrra- nral",
		`(?:NR(?:AK|RA)-[A-Z0-9]{27,42}|NRII-[\w-]{24,32}|(?:[a-z]{2}01x)?[0-9a-f]{30,36}(?:FFFF)?NRAL)`},
	{"dynatrace-token", "Dynatrace token", "dt0", `dt0[a-z][0-9]{2}\.[A-Z0-9]{8,24}\.[A-Z0-9]{64}`},
	{"posthog-key", "PostHog key or token", "pha_ phr_ phs_ phx_", `ph[arsx]_[A-Za-z0-9]{40,62}`},
	{"honeycomb-key", "Honeycomb key", "ik_ mk_ lk_", `hc[a-z](?:ik|mk|lk)_[a-z0-9]{58}`},
	{"logfire-token", "Logfire token", "pylf_", `pylf_v[0-9]_[a-z]{2}_[A-Za-z0-9]{43}`},
	{"elastic-cloud-key", "Elastic Cloud API key", "essu_", `essu_[A-Za-z0-9+/]{60,200}={0,2}`},

	// Language models.
	{"openai-key", "OpenAI API key", "t3blbkfj", `sk-(?:proj-|svcacct-|admin-|None-)?[\w-]{20,80}T3BlbkFJ[\w-]{20,80}`},
	{"anthropic-key", "Anthropic API key", "sk-ant-", `sk-ant-(?:api|admin|oat|ort)[0-9]{2}-[\w-]{80,110}`},
	{"fireworks-key", "Fireworks API key", "fw_", `fw_[A-Za-z0-9]{22,24}`},
	{"elevenlabs-key", "ElevenLabs API key", "sk_", `sk_[0-9a-f]{48}`},
	{"deepseek-key", "DeepSeek or similar API key", "sk-", `sk-[0-9a-f]{32}`},
	{"langfuse-key", "Langfuse secret key", "sk-lf-", `sk-lf-[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`},
	{"pinecone-key", "Pinecone API key", "pcsk_", `pcsk_[A-Za-z0-9]{5,6}_[A-Za-z0-9]{60,66}`},
	{"tavily-key", "Tavily API key", "tvly-", `tvly-(?:dev-|prod-)?[A-Za-z0-9]{32}`},
	{"firecrawl-key", "Firecrawl API key", "fc-%", `fc-[0-9a-f]{32}`},
	{"jina-key", "Jina API key", "jina_", `jina_[0-9a-f]{32}[\w-]{28}`},
	{"llama-cloud-key", "LlamaCloud API key", "llx-", `llx-[\w-]{48,52}`},
	{"runpod-key", "RunPod API key", "rpa_", `rpa_[A-Z0-9]{40,50}`},
	{"e2b-key", "E2B API key", "e2b_", `e2b_[0-9a-f]{40}`},

	// Secrets managers.
	{"1password-token", "1Password service account token", "ops_eyj", `ops_eyJ[\w-]{200,}={0,2}`},
	{"doppler-token", "Doppler token", "dp.", `dp\.(?:pt|ct|sa|scim|audit|said|st(?:\.[\w-]{1,35})?)\.[A-Za-z0-9]{40,44}`},
	{"infisical-token", "Infisical token", "infisical", `st\.[0-9a-f]{24}\.[0-9a-f]{32}\.[0-9a-f]{32}`},
	{"age-secret-key", "age secret key", "age-secret-key-", `AGE-SECRET-KEY-(?:PQ-)?1[QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L]{58}`},
	{"vault-token", "Vault or OpenBao token", "hvb. hvr. hvs.", `hv[bsr]\.[\w-]{90,400}`},
	{"okta-token", "Okta API token", "okta", `00[\w-]{39}[A-Za-z0-9]`},
	{"akamai-token", "Akamai token", "akab-", `akab-[a-z0-9]{16}-[a-z0-9]{16}`},
	{"ghost-admin-key", "Ghost admin API key", "ghost", `[0-9a-f]{24}:[0-9a-f]{64}`},
}

// rule renders a form as a rule. The entropy limit excludes placeholders in documentation, such as runs of x.
func (f tokenFormat) rule() string {
	is := strings.ReplaceAll(f.is, "&(?:amp;)?", `(?:&(?:amp;)?|\\u0026)`) // escaped as in HTML and JSON
	begins := `(?:\b|/bot|\[[0-9;]{1,8}m)`                                 // consumes no newline, so that tokens on consecutive lines are found
	if strings.HasPrefix(is, `\$`) {
		begins = ""
	}
	return fmt.Sprintf("\n[[rules]]\nid = '%s'\ndescription = '''%s'''\nregex = '''%s(%s)(?:[^\\w-]|$)'''\nentropy = "+
		"3\nkeywords = ['%s']\nconfidence = 'high'\n",
		f.id, f.title, begins, is, strings.Join(f.keywords(), "', '"))
}

// keywords expands the patterns in has.
func (f tokenFormat) keywords() []string {
	var all []string
	for has := range strings.FieldsSeq(f.has) {
		before, after, many := strings.Cut(has, "#")
		digits := "0123456789"
		if !many {
			before, after, many = strings.Cut(has, "%")
			digits += "abcdef"
		}
		if !many {
			all = append(all, has)
			continue
		}
		for _, digit := range digits {
			all = append(all, before+string(digit)+after)
		}
	}
	return all
}

// formatRules renders all forms as rules. Forms with the same ID become one rule.
func formatRules() string {
	var all []tokenFormat
	at := map[string]int{}
	for _, f := range tokenFormats {
		if i, known := at[f.id]; known {
			all[i].has += " " + f.has
			all[i].is += "|" + f.is
			continue
		}
		at[f.id] = len(all)
		all = append(all, f)
	}
	var out strings.Builder
	for _, f := range all {
		out.WriteString(f.rule())
	}
	return out.String()
}

// formatRuleIDs is the set of those rules' IDs.
var formatRuleIDs = sync.OnceValue(func() map[string]bool {
	is := map[string]bool{}
	for _, f := range tokenFormats {
		is[f.id] = true
	}
	return is
})

// withoutDuplicates removes duplicate matches of one secret. A provider's own rule wins over a form, because baselines have its ID,
// and a form wins over a generic rule that matched part of it.
func withoutDuplicates(all []scan.Match) []scan.Match {
	if !slices.ContainsFunc(all, func(m scan.Match) bool { return formatRuleIDs()[m.Rule] }) {
		return all
	}
	guessed := func(m scan.Match) bool { return strings.HasPrefix(m.Rule, "generic-") }
	return slices.DeleteFunc(slices.Clone(all), func(m scan.Match) bool {
		if formatRuleIDs()[m.Rule] && !strings.ContainsAny(m.Secret, "0123456789") && !scrambled(m.Secret) { // it consists of words
			return true
		}
		return slices.ContainsFunc(all, func(o scan.Match) bool {
			switch {
			case o.Line != m.Line || o.Rule == m.Rule:
				return false
			case formatRuleIDs()[m.Rule]:
				return !formatRuleIDs()[o.Rule] && !guessed(o) && (strings.Contains(o.Secret, m.Secret) || strings.Contains(m.Secret, o.Secret))
			}
			return guessed(m) && formatRuleIDs()[o.Rule] && len(m.Secret) < len(o.Secret) && strings.Contains(o.Secret, m.Secret)
		})
	})
}
