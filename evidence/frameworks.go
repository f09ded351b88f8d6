package evidence

import "strings"

// A Framework is a compliance framework: a law or a standard.
type Framework struct {
	Name, Title string
	// Supports maps each topic to the controls for which it is evidence. The text in brackets is our own summary.
	Supports map[topic]string

	controls []control
}

// A control is one requirement of a framework, and the topics that are evidence for it. Its title is our own summary.
type control struct {
	id, title string
	topics    []topic
}

func by(id, title string, topics ...topic) control { return control{id, title, topics} }

func framework(name, title string, controls ...control) Framework {
	f := Framework{name, title, map[topic]string{}, controls}
	for _, c := range controls {
		for _, t := range c.topics {
			f.Supports[t] = strings.TrimPrefix(f.Supports[t]+" and "+c.id+" ("+c.title+")", " and ")
		}
	}
	return f
}

// Frameworks lists the supported frameworks.
var Frameworks = []Framework{
	framework("soc2", "SOC 2 (Trust Services Criteria of 2017)",
		by("A1.3", "Recovery procedures are tested", recovery),
		by("CC4.2", "Deficiencies are evaluated and communicated", exceptions),
		by("CC6.1", "Logical access is restricted, and credentials are managed", whoCan, mfa, changed, leaks),
		by("CC6.2", "Credentials are removed when access ends", offboarding, unusedAccounts),
		by("CC6.3", "Access is authorised, and follows least privilege", approvals, unused),
		by("CC7.1", "Weak configurations are detected", rules, bounds, security),
		by("CC7.2", "Components are monitored for anomalies", whoDid, refused, integrity),
		by("CC7.3", "Security events are evaluated", alerts),
		by("CC7.4", "Incidents get a defined response", incidents),
		by("CC8.1", "Changes are authorised and tracked", administration)),
	framework("gdpr", "the GDPR (Regulation (EU) 2016/679)",
		by("Art. 5(1)(f)", "Integrity and confidentiality", whoCan, leaks),
		by("Art. 5(2)", "Accountability", integrity, administration, exceptions),
		by("Art. 25(2)", "By default, access is limited to what is necessary", approvals, unused),
		by("Art. 30(1)(g)", "The security measures are described", rules),
		by("Art. 32(1)(b)", "Systems stay confidential", mfa, changed),
		by("Art. 32(1)(c)", "Availability can be restored in time", recovery),
		by("Art. 32(1)(d)", "Measures are regularly tested and evaluated", bounds, security),
		by("Art. 32(2)", "The risk of unauthorised access is assessed", refused, alerts),
		by("Art. 32(4)", "Those with access act only on instruction", whoDid, offboarding, unusedAccounts),
		by("Art. 33(5)", "Breaches and their remedies are documented", incidents)),
	framework("hipaa", "the HIPAA Security Rule (45 CFR Part 164, Subpart C)",
		by("§ 164.308(a)(1)(ii)(B)", "Risk management", exceptions, leaks),
		by("§ 164.308(a)(1)(ii)(D)", "Information system activity review", whoDid),
		by("§ 164.308(a)(3)(ii)(C)", "Termination procedures", offboarding, unusedAccounts),
		by("§ 164.308(a)(4)(ii)(B)", "Access authorization", approvals),
		by("§ 164.308(a)(4)(ii)(C)", "Access establishment and modification", administration, unused),
		by("§ 164.308(a)(5)(ii)(C)", "Log-in monitoring", refused),
		by("§ 164.308(a)(5)(ii)(D)", "Password management", rules, changed),
		by("§ 164.308(a)(6)(ii)", "Response and reporting", alerts, incidents),
		by("§ 164.308(a)(7)(ii)(D)", "Testing of contingency plans", recovery),
		by("§ 164.308(a)(8)", "Evaluation", bounds, security),
		by("§ 164.312(a)(1)", "Access control", whoCan),
		by("§ 164.312(b)", "Audit controls", integrity),
		by("§ 164.312(d)", "Person or entity authentication", mfa)),
	framework("pci", "PCI DSS 4.0.1",
		by("2.2.6", "Security parameters are configured to prevent misuse", security),
		by("7.2.3", "Privileges are approved by authorised personnel", approvals),
		by("7.2.4", "User accounts and their privileges are reviewed", whoCan),
		by("7.2.5", "Application accounts have the least privilege", unused),
		by("8.2.5", "The access of terminated users is revoked immediately", offboarding),
		by("8.2.6", "Inactive user accounts are removed within 90 days", unusedAccounts),
		by("8.3.6", "Users' passwords have a minimum complexity", userPasswords),
		by("8.4.2", "Non-console access needs MFA", mfa),
		by("8.6.2", "Passwords of application accounts are not in code or files", leaks),
		by("8.6.3", "Passwords of application accounts are complex, and are changed", rules, bounds, exceptions, changed),
		by("10.2.1", "Audit logs are active", whoDid),
		by("10.2.1.4", "Invalid access attempts are logged", refused),
		by("10.2.1.5", "Changes to accounts and credentials are logged", administration),
		by("10.3.4", "Changes to audit logs are detected", integrity),
		by("10.4.3", "Anomalies are addressed", alerts),
		by("12.10.1", "An incident response plan exists", incidents)),
}

// Find returns the framework with the given name, or nil.
func Find(name string) *Framework {
	for i := range Frameworks {
		if Frameworks[i].Name == name {
			return &Frameworks[i]
		}
	}
	return nil
}

// Names returns the names of all frameworks.
func Names() (all []string) {
	for _, f := range Frameworks {
		all = append(all, f.Name)
	}
	return all
}
