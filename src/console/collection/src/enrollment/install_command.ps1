# The install command for Windows PowerShell 5.1 and later. Its lines are joined without the comments.
&{
  $ErrorActionPreference='Stop';
  # Returns the body of a response, with one character per byte. Invoke-WebRequest cannot pin a key.
  function Get-Elpis($p){
    $s=[Net.Security.SslStream]::new([Net.Sockets.TcpClient]::new('@HOST@',@PORT@).GetStream(),$false,{$true});
    $s.ReadTimeout=60000;
    $s.AuthenticateAsClient('@SERVER_NAME@',$null,'Tls12',$false);
    $c=$s.RemoteCertificate;
    # The pin covers the SubjectPublicKeyInfo: the curve and the key, in the DER framing of a 256-bit elliptic curve key.
    $k=[Convert]::FromBase64String('MFkwEwYHKoZIzj0CAQ==')+$c.GetKeyAlgorithmParameters()+(3,66,0)+$c.GetPublicKey();
    if('sha256//'+[Convert]::ToBase64String([Security.Cryptography.SHA256]::Create().ComputeHash([byte[]]$k)) -cne '@PIN@'){
      throw 'The server does not have the pinned key'
    };
    $e=[Text.Encoding]::GetEncoding(28591);
    $b=$e.GetBytes("GET $p HTTP/1.0`r`nHost: @SERVER_NAME@`r`nAuthorization: Bearer @TOKEN@`r`n`r`n");
    $s.Write($b,0,$b.Length);
    $h,$b=[IO.StreamReader]::new($s,$e).ReadToEnd() -split '\r\n\r\n',2;
    $s.Close();
    if($h -notmatch '^\S+ 200'){throw "Cannot download $p $b"};
    $b
  };
  &([scriptblock]::Create((Get-Elpis '@SCRIPT@'))) @args
}
