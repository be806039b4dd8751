/*
 * jwt_vectors.h
 *    Tokens and keys that others made: the RFCs' examples, and etcd's.
 *
 * The RFCs write their keys as JSON; the same numbers stand here as PEM.  The
 * two tokens of etcd 3.4.23 (Debian) are for its user root, with ttl=5m.
 */
#ifndef JWT_VECTORS_H
#define JWT_VECTORS_H

static const char RFC7515_A1[] =
	"eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHA"
	"iOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ."
	"dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";

static const char RFC7515_A1_KEY[] =
	"AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4h"
	"cgUuTwjAzZr1Z9CAow";

static const char RFC7515_A2[] =
	"eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQo"
	"gImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF"
	"80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W"
	"2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO7"
	"5vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12j"
	"zDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgG"
	"Y9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw";

static const char RFC7515_A3[] =
	"eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQo"
	"gImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.DtEhU3ljbEg8L38VWAfU"
	"AqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q";

static const char RFC7515_A4[] =
	"eyJhbGciOiJFUzUxMiJ9.UGF5bG9hZA.AdwMgeerwtHoh-l192l60hp9wAHZFVJbLfD_"
	"UxMi70cwnZOYaRI1bKPWROc-mZZqwqT2SI-KGDKB34XO0aw_7XdtAG8GaSwFKdCAPZgo"
	"XD2YBJZCPEX3xKpRwcdOO8KpEHwJjyqOgzDO7iKvU8vcnwNrmxYbSW9ERBXukOXolLze"
	"O_Jn";

static const char RFC8037_A4[] =
	"eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGC"
	"jP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_"
	"MuM0KAg";

static const char RFC7519_6_1[] =
	"eyJhbGciOiJub25lIn0.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQog"
	"Imh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.";

static const char ETCD_RS256[] =
	"eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCJ9.eyJleHAiOjE3OTc2MTM0NzgsInJldml"
	"zaW9uIjo0LCJ1c2VybmFtZSI6InJvb3QifQ.H1oVysxi2JzFEBPat-pCAp_-h8k4Qgab"
	"fJPwKZx0dvqEs7dq9KmdtiH2if2JWr7nRwISbQD3Ft0aXehL2Eb-ns5_7sIvnk3P2qOX"
	"0i4pJW1lNcozEiMH8LlBAWi8HiDQBQ9Tsoe6kOwsx2n_XjzkSv1siK4kOWW8FE1mwEUO"
	"GJikRqJQI0sdCUV2kGZrfVu7ihkzXLGsPEEIVXYZ5KNB3he9O5mvAHBj8MgycIlH8amC"
	"SjfJKNUaF-7mmwMLlgqAALYwXg72d4JoCZziA63-9sxvyLadUPUBJMJnEOVmM22NqDhx"
	"CePvV6HBFnGxgi6FzKtgAHyuFZOn4xxb3_BcnQ";

static const char ETCD_PS256[] =
	"eyJhbGciOiJQUzI1NiIsInR5cCI6IkpXVCJ9.eyJleHAiOjE3OTc2MTM0ODAsInJldml"
	"zaW9uIjo0LCJ1c2VybmFtZSI6InJvb3QifQ.Hmq8ntZ18kfnmRN61vNcLHlNRuQBc2zJ"
	"TZ6sLFVwq7_kgh2MV5UcEzUgUl8-jgcn_ukUYHGMyRYQUKrLiF5SRjJrfpe4EbvmSa_k"
	"ixE6SBeGHHlChFJ5Cmh7ZfDZQx2b8_LiLo9Q3jKfFEOOr13Cv4bgIfSGIvZB-VJWrF2S"
	"SJqKDh13fKKpGGK-1iB_l74wnWn6usBXiT2ciooBn8jia4PNId8EMC5c_lENbzRuXxLv"
	"wFUjO2HiJhDFAXtP2j3q426QKK7dlyJsSkSSA8IGaOGagtw5WprrPO6MQg1tnbFuyt3p"
	"mg3IgMen2vdj0Zs5an_kGvFPszy3O-3V8h8CJg";

static const char RFC7515_A2_PEM[] =
	"-----BEGIN PUBLIC KEY-----\n"
	"MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAofgWCuLjybRlzo0tZWJj\n"
	"NiuSfb4p4fAkd/wWJcyQoTbji9k0l8W26mPddxHmfHQp+Vaw+4qPCJrcS2mJPMEz\n"
	"P1Pt0Bm4d4QlL+yRT+SFd2lZS+pCgNMsD1W/YpRPEwOWvG6b32690r2jZ47soMZo\n"
	"9wGzjb/7OMg0LOL+bSf63kpaSHSXndS5z5rexMdbBYUsLA9e+KXBdQOS+UTo7WTB\n"
	"EMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6/I5IhlJH7aGhyxX\n"
	"FvUK+DWNmoudF8NAco9/h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXp\n"
	"oQIDAQAB\n"
	"-----END PUBLIC KEY-----\n";

static const char RFC7515_A3_PEM[] =
	"-----BEGIN PUBLIC KEY-----\n"
	"MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEf83OJ3D2xF1Bg8vub9tLe1gHMzV7\n"
	"6e8Tus9uPHvRVEXH8UTNG72bfocs3+257rn0s2ldbqkLJK2KRiMohYjlrQ==\n"
	"-----END PUBLIC KEY-----\n";

static const char RFC7515_A4_PEM[] =
	"-----BEGIN PUBLIC KEY-----\n"
	"MIGbMBAGByqGSM49AgEGBSuBBAAjA4GGAAQB6SkFDxJPxrxVx9U5M2Xfne9KsMIs\n"
	"sleY+TTrBOPGuuNwGlenkQ6dgb82MVno68sVXWNJ9L22zPipTFxZx6rBAaQANKZE\n"
	"DjdnUNI3H9G9wsjztx0vTuXqNDLIFcyjFWD+XZOH7HdLVYOGMOXLv1qMvgqR3QBk\n"
	"xpmaH25uZ/rd7eTIyPY=\n"
	"-----END PUBLIC KEY-----\n";

static const char RFC8037_A2_PEM[] =
	"-----BEGIN PUBLIC KEY-----\n"
	"MCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\n"
	"-----END PUBLIC KEY-----\n";

static const char ETCD_PEM[] =
	"-----BEGIN PUBLIC KEY-----\n"
	"MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAxbRwTZq0+IAxOiy9IhzP\n"
	"3Ys8og7cb2AaWT2pS+LAqG5CkMnItDG5ZnOzd0ZrfrV8knFYhU+Sk5CVuiLGp6/E\n"
	"GvIEr9oTmGL3fPR+KhGRIqqVBLxPNRsRgik27sRSKItFbAUAO1hUJ0jFIXSuHtNg\n"
	"3OEe5zTC7Rbmv8D23nS6fXWbkQy1/msdiWvRcsJ6Av4slKjiB/EwkAwjL+y8vvzA\n"
	"yaTrGlsUl66L4+v3Uh1Z4uYi1TitYCOeVAhBF1d5y/hP9FqSCKcatmfNGvow7ehX\n"
	"boDU0HOc7zwz6NIfUUP9jNxMIT6m6BbRuW0DQSyK9YS08nRx9TnJziJMrrul17Cp\n"
	"oQIDAQAB\n"
	"-----END PUBLIC KEY-----\n";

#endif /* JWT_VECTORS_H */
