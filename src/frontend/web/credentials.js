/*
 * credentials.js
 *    The dialogs that rotate and revoke passwords, tokens and certificates.
 *
 * Only the dialog for certificates offers FORCE, which those of an intermediate
 * CA need.  A statement that disables the last administrator has to be typed.
 */
import {query, user} from './api.js';
import {confirmChange, withPassword} from './change.js';
import {el} from './dom.js';
import {bytesOf, quote, quoteName} from './keyrange.js';
import {
	checkbox, field, literal, notice, passwordFields, plural, select, textInput, userName, warnings,
} from './widgets.js';

/* the table sessions keeps so many bytes of an issuer (common/certid.h) */
const ISSUER_BYTES = 255;
const OLD_PASSWORD_SQL = 'SELECT count(*) AS n FROM session_credentials WHERE username = $1 AND uses_old_password';

/* Takes a row of the table users.  Only one old password can be retained. */
export function setPassword({name, has_old_password: hasOld}) {
	const password = passwordFields();
	const clause = select([
		['', 'Expires now, unless password_grace is set'],
		[' DISCARD OLD PASSWORD', 'Expires now regardless, because it has leaked'],
		...hasOld ? [] : [
			...['1 hour', '1 day', '7 days'].map(span =>
				[` RETAIN CURRENT PASSWORD UNTIL ${quote(span)}`, `Stays valid for ${span}`]),
			[" RETAIN CURRENT PASSWORD UNTIL 'infinity'", 'Stays valid until it is discarded'],
		],
	]);

	confirmChange({
		title: 'Set a password',
		text: 'When the current password expires, its tokens, watches and console sessions are terminated.',
		fields: [password.fields, user.isAdmin && field('The current password', clause)],
		make: () => password.value() ? withPassword(password.value(),
			constant => `ALTER USER ${quoteName(name)} PASSWORD ${constant}${clause.value}`) : null,
		verb: 'Set password',
		isRemoval: true,
	});
}

/* The dialog says whether clients still depend on the old password. */
export async function discardOldPassword(name) {
	const [rows] = await query(OLD_PASSWORD_SQL, {parameters: [name]});

	confirmChange({
		title: 'Discard the old password',
		text: [warnings(rows.warnings), rows[0].n > 0 ?
			notice('warning', `It is still in use: this terminates ${plural(rows[0].n, 'login')} of connected clients.`) :
			'No connected client is known to use it.'],
		make: () => ({sql: `ALTER USER ${quoteName(name)} DISCARD OLD PASSWORD`}),
		verb: 'Discard',
		isRemoval: true,
	});
}

/* Disable a user who can log in, or enable one who cannot. */
export function switchLogin({name, can_login: canLogin}) {
	const verb = canLogin ? 'Disable' : 'Enable';

	confirmChange({
		title: [`${verb} the user `, userName(name)],
		text: canLogin ? 'All tokens are revoked, and every kind of login is refused. The user keeps all roles.' :
			'The user can log in again. Tokens that this server issued earlier remain invalid.',
		make: () => ({sql: `ALTER USER ${quoteName(name)} ${canLogin ? 'NOLOGIN' : 'LOGIN'}`}),
		verb,
		isRemoval: canLogin,
	});
}

/* Enough of a token's fingerprint to recognize it. */
export function fingerprintText({fingerprint}) {
	return fingerprint && literal(fingerprint.slice(0, 16) + '…');
}

/* Without a fingerprint, the dialog asks for the token itself. */
export function revokeToken(fingerprint) {
	const secret = el('input', {type: 'password', autocomplete: 'off'});

	confirmChange({
		title: 'Revoke a token',
		text: 'The watches of this login are canceled. A client that has the password can log in again.',
		fields: fingerprint ? [] : [field('Token', secret, 'Paste the token that has leaked.')],
		make: () => fingerprint ? {sql: `REVOKE TOKEN ${quote(fingerprint)}`} :
			secret.value ? withPassword(secret.value, constant => `REVOKE TOKEN SECRET ${constant}`) : null,
		verb: 'Revoke',
		isRemoval: true,
	});
}

/* A row of the table sessions fills in the fields.  A truncated issuer would match no certificate. */
export function revokeCertificate(session) {
	const serial = textInput({value: session && asHexadecimal(session.certificate_serial)});
	const isCut = bytesOf(session?.certificate_issuer ?? '').length >= ISSUER_BYTES;
	const issuer = textInput({value: isCut ? '' : session?.certificate_issuer, placeholder: 'CN=Our CA'});
	const force = checkbox('Revoke it even if the server does not know the issuer, or if it locks me out');

	confirmChange({
		title: 'Revoke a certificate',
		text: 'All members close the connections that use this certificate, and refuse new ones.',
		fields: [
			field('Serial number', serial),
			isCut && notice('info', 'The issuer name is truncated in the session list. Enter it in full.'),
			field('Issuer', issuer, '“openssl x509 -noout -serial -issuer” prints both.'),
			force,
		],
		make: () => serial.value && issuer.value ?
			{sql: `REVOKE ${certificateText(serial.value, issuer.value)}${force.control.checked ? ' FORCE' : ''}`} : null,
		verb: 'Revoke',
		isRemoval: true,
	});
}

/* Takes a row of the table revoked_certificates. */
export function reinstateCertificate({serial, issuer}) {
	confirmChange({
		title: 'Reinstate a certificate',
		text: 'The certificate is accepted again, unless a revocation list contains it.',
		make: () => ({sql: `REINSTATE ${certificateText(asHexadecimal(serial), issuer)}`}),
		verb: 'Reinstate',
	});
}

/* The server rejects a serial number from its own tables if it could be decimal. */
function asHexadecimal(serial) {
	return serial?.replace(/^(-?)(?=\d+$)/, (_, sign) => sign + '0x');
}

function certificateText(serial, issuer) {
	return `CERTIFICATE SERIAL ${quote(serial)} ISSUER ${quote(issuer)}`;
}
